const { onAbort } = require("./abort.js");
const { after, cancel } = require("./time.js");
const { LONGEST_WORK, QUIET_PERIOD } = require("./work.js");

/** The work of a handler that returns a Response: first its promise, and then its body's producer. */
class FetchWork {
  #request;
  /** @type {(() => void) | undefined} */
  #release;
  #stopListening;
  /** @type {ReadableStreamDefaultReader | undefined} */
  #reader;
  /** The body is no longer wanted. */
  #isStopping = false;
  /** @type {NodeJS.Timeout | undefined} Ends a wait for something that may never happen. */
  #timer;

  /**
   * @param {Request} request Its client must not have hung up.
   * @param {() => void} release
   */
  constructor(request, release) {
    this.#request = request;
    this.#release = release;
    this.#stopListening = onAbort(request.signal, () => this.#stop());
  }

  /**
   * Returns a body to send in place of the handler's. The work ends with it.
   * @param {ReadableStream | null} body
   */
  follow(body) {
    if (!body) {
      this.end();
      return null;
    }
    const reader = body.getReader();
    this.#reader = reader;
    if (this.#isStopping || this.#request.method === "HEAD") {
      this.#stop();
      return null;
    }
    reader.closed.catch(() => this.end());
    this.#after(QUIET_PERIOD, () => this.end()); // an outer middleware may drop the response unread
    return new ReadableStream(
      { pull: (copy) => this.#pull(reader, copy), cancel: () => this.#stop() },
      { highWaterMark: 0 },
    );
  }

  /** Frees the slot. It may be called again. */
  end() {
    cancel(this.#timer);
    this.#stopListening();
    this.#release?.();
    this.#release = undefined;
  }

  /**
   * @param {ReadableStreamDefaultReader} reader
   * @param {ReadableStreamDefaultController} copy
   */
  async #pull(reader, copy) {
    if (!this.#isStopping) cancel(this.#timer);
    const { done, value } = await reader.read();
    if (this.#isStopping) {
      // A client that is still there must not take a part of the body for the whole.
      if (!this.#request.signal.aborted) throw new Error("the client has stopped reading");
      copy.close();
    } else if (done) {
      this.end();
      copy.close();
    } else {
      // Servers miss the hang-up of a pipelined request, and just never read on.
      this.#after(LONGEST_WORK, () => this.#stop());
      copy.enqueue(value);
    }
  }

  /** Cancels the body, if the handler has returned one. That waits for a generator's current step. */
  #stop() {
    if (!this.#isStopping) this.#after(LONGEST_WORK, () => this.end());
    this.#isStopping = true;
    const reader = this.#reader;
    this.#reader = undefined; // a second cancel wouldn't wait
    const end = () => this.end();
    reader?.cancel().then(end, end);
  }

  /**
   * @param {number} seconds
   * @param {() => void} action
   */
  #after(seconds, action) {
    cancel(this.#timer);
    this.#timer = after(seconds, action).unref();
  }
}

exports.FetchWork = FetchWork;
