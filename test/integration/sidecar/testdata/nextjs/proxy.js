// It runs before any route, so the shared client comes from this bundle, and its errors too.
import { NextResponse } from "next/server";
import { shoal } from "./common.mjs";

export const proxy = shoal.limit(
  () => null,
  () => NextResponse.next(),
);
