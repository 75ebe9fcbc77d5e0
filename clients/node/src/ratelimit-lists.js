// RateLimit and RateLimit-Policy are lists, whose items a client pairs by name. Two rules may each have
// a limit called "quota", so only the tighter one keeps its items. Another layer's items may follow
// version 12 of draft-ietf-httpapi-ratelimit-headers: a and w stand for r and t, and a name may be a token.

const ITEM = /(?:"(?:[^"\\]|\\.)*"|[^,])+/g;
const NAME = /^"((?:[^"\\]|\\.)*)"|^[^;\s]*/;
const REMAINING = /;\s*[ra]=(\d+)/;
const RESET = /;\s*[tw]=(\d+)/;

/** @typedef {{limits: unknown, policies: unknown}} Lists Each is a header's line or lines, if any. */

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
 * Returns the items by name. What has no name, as in drafts before version 8, stands for itself.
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
 * Of two limits with equal tokens, the one that resets later is tighter.
 * @type {(room: Room, other: Room) => boolean}
 */
function isTighter(room, other) {
  if (room.remaining !== other.remaining) return room.remaining < other.remaining;
  return room.reset > other.reset;
}

exports.isTighter = isTighter;
exports.mergeLists = mergeLists;
