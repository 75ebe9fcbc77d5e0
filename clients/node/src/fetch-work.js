const { onAbort } = require("./abort.js");
const { after, cancel } = require("./time.js");
const { LONGEST_WORK, QUIET_PERIOD } = require("./work.js");

/**
 * Keeps a slot for a handler that returns a Response. The slot lasts while the handler's promise is
 * pending, and then while the response's body is being produced.
 */
class FetchWork {
  #request;
  /** @type {(() => void) | undefined} */
  #release;
  #stopListening;
  /** @type {ReadableStreamDefaultReader | undefined} */
  #reader;
  /** Whether the body is no longer wanted, as after a hang-up. */
  #isStopping = false;
  /**
   * @type {NodeJS.Timeout | undefined} Frees the slot or cancels the body if the next expected
   *   event never comes, such as the server's next read.
   */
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
   * Returns a stream that relays the handler's body, or null if no body is to be sent. The slot is
   * freed when the handler's body has been read to its end, has failed, or has been cancelled.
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

  /** Frees the slot. Further calls do nothing. */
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
      // If the client is still connected, fail the stream. Closing it normally would make the
      // truncated body look complete.
      if (!this.#request.signal.aborted) throw new Error("the client has stopped reading");
      copy.close();
    } else if (done) {
      this.end();
      copy.close();
    } else {
      // If the client of a pipelined request hangs up, servers don't abort its signal, and just
      // stop reading the body. Without this timer, the slot would stay taken forever.
      this.#after(LONGEST_WORK, () => this.#stop());
      copy.enqueue(value);
    }
  }

  /**
   * Cancels the body, if the handler has returned one yet, and frees the slot when the cancellation
   * has finished. For a generator, that is after its current step. LONGEST_WORK bounds the wait.
   */
  #stop() {
    if (!this.#isStopping) this.#after(LONGEST_WORK, () => this.end());
    this.#isStopping = true;
    const reader = this.#reader;
    // Cancel only once: a second cancel would resolve at once, and free the slot while the
    // generator still runs.
    this.#reader = undefined;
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
