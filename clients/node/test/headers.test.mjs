import assert from "node:assert/strict";
import { test } from "node:test";
import { addHeaders } from "../src/headers.js";

const OURS = ['"quota";r=5;t=60', '"quota";q=10;w=60'];
const both = (theirs) => theirs.map((list, i) => `${list}, ${OURS[i]}`);
const itself = (theirs) => theirs;

for (const [name, theirs, want] of [
  ["another name", ['"edge";r=1;t=9', '"edge";q=9'], both],
  ["more tokens", ['"quota";r=6;t=90', '"quota";q=9'], () => OURS],
  ["fewer tokens", ['"quota"; r=4; t=9', '"quota"; q=9'], itself],
  ["an earlier reset", ['"quota";r=5;t=59', '"quota";q=9'], () => OURS],
  ["a later reset", ['"quota";r=5;t=61', '"quota";q=9'], itself],
  ["more tokens in draft 12", ["quota;a=6;w=90", "quota;q=9"], () => OURS],
  ["a later reset in draft 12", ["quota;a=5;w=61", "quota;q=9"], itself],
  ["only a policy, as after slack", ["", '"quota";q=9'], () => OURS],
  ["a name that looks like a list", ['"a\\", quota;r=0";r=7', '"a\\", quota;r=0";q=9'], both],
  ["draft 7", ["limit=9, remaining=4, reset=9", "9;w=1, 9;w=60"], both],
]) {
  test(`a check's lists join those with ${name}`, () => {
    const headers = new Headers({ ratelimit: theirs[0], "ratelimit-policy": theirs[1] });
    addHeaders(headers, { ratelimit: OURS[0], "ratelimit-policy": OURS[1] });
    assert.deepEqual([headers.get("ratelimit"), headers.get("ratelimit-policy")], want(theirs));
  });
}
