// Merges the headers RateLimit and RateLimit-Policy of several checks. Both are lists, and a client
// pairs their items by name, as in "quota";r=5;t=60 and "quota";q=100;w=3600. So a name may appear
// only once: if two rules each have a limit called "quota", only the tighter limit keeps its items.
//
// Other middleware may have added items in the format of version 12 of
// draft-ietf-httpapi-ratelimit-headers. There, RateLimit has a and w in place of r (tokens
// remaining) and t (seconds until the reset), and a name may be unquoted.

const ITEM = /(?:"(?:[^"\\]|\\.)*"|[^,])+/g;
const NAME = /^"((?:[^"\\]|\\.)*)"|^[^;\s]*/;
const REMAINING = /;\s*[ra]=(\d+)/;
const RESET = /;\s*[tw]=(\d+)/;

/**
 * @typedef {{limits: unknown, policies: unknown}} Lists The values of RateLimit and
 *   RateLimit-Policy. Each is a string, an array of strings, or missing.
 */

/**
 * @param {Lists} earlier
 * @param {Lists} later
 */
function mergeLists(earlier, later) {
  const limits = itemsOf(earlier.limits);
  const policies = itemsOf(earlier.policies);
  const laterPolicies = itemsOf(later.policies);
  for (const [name, item] of laterPolicies) if (!policies.has(name)) policies.set(name, item);
  for (const [name, item] of itemsOf(later.limits)) {
    const rival = limits.get(name);
    if (rival && !isTighter(roomOf(item), roomOf(rival))) continue;
    limits.set(name, item);
    const policy = laterPolicies.get(name);
    if (policy) policies.set(name, policy);
  }
  return { limits: [...limits.values()].join(", "), policies: [...policies.values()].join(", ") };
}

/**
 * Returns a header's items by name. An item without a name, such as 100;w=60 in drafts before
 * version 8, has its whole text as its name.
 * @param {unknown} lines
 */
function itemsOf(lines) {
  /** @type {Map<string, string>} */
  const items = new Map();
  for (const text of String(lines ?? "").match(ITEM) ?? []) {
    const item = text.trim();
    const [token, quoted] = NAME.exec(item) ?? [];
    if (item) items.set(quoted ?? (/^[a-z*]/i.test(item) ? String(token) : item), item);
  }
  return items;
}

/** @typedef {{remaining: number, reset: number}} Room */

/** @type {(item: string) => Room} */
function roomOf(item) {
  const parameters = item.replace(NAME, "");
  return {
    remaining: Number(REMAINING.exec(parameters)?.[1] ?? Infinity),
    reset: Number(RESET.exec(parameters)?.[1] ?? 0),
  };
}

/**
 * Reports whether room has fewer tokens left than other, or equally many and a later reset.
 * @type {(room: Room, other: Room) => boolean}
 */
function isTighter(room, other) {
  if (room.remaining !== other.remaining) return room.remaining < other.remaining;
  return room.reset > other.reset;
}

exports.isTighter = isTighter;
exports.mergeLists = mergeLists;
