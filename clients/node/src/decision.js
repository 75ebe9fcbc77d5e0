const { warn } = require("./errors.js");
const { bodyOf, costOf, merge } = require("./fields.js");

/** @import { Answer } from "../types/index.js" */
/** @import { Fields } from "./fields.js" */

/** @typedef {import("../types/index.js").Decision} DeclaredDecision */

/** @implements {DeclaredDecision} */
class Decision {
  #sidecar;
  #charges;

  /**
   * @param {import("./sidecar.js").Sidecar} sidecar
   * @param {Fields[]} charges
   * @param {import("./calls.js").Reply} reply
   */
  constructor(sidecar, charges, reply) {
    this.#sidecar = sidecar;
    this.#charges = charges;
    this.answer = reply.answer;
    this.headers = reply.headers;
  }

  /** @param {number | readonly number[]} cost */
  async settle(cost) {
    /** @type {Answer[]} */
    const parts = this.answer.charges ?? [this.answer];
    const settlements = this.#charges.map((charge, i) =>
      merge(charge, {
        receipt: parts[i]?.receipt,
        cost: costOf(Array.isArray(cost) ? cost[i] : cost),
      }),
    );
    try {
      this.answer = (await this.#sidecar.post("/settle", bodyOf(settlements))).answer;
    } catch (error) {
      warn("the estimate may stay charged", error);
    }
  }
}

exports.Decision = Decision;
