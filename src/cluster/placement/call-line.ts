/** A call as its line sees it. */
export interface LineCall {
  /** Later calls have higher numbers. */
  readonly sequence: number;
  readonly isOver: boolean;
  /** Tries to send the call. If it cannot, the call returns to the line. */
  attempt(hint: string | undefined): void;
}

/**
 * The open calls of this node to one key, when they must run in order. Calls that are on their way together all take the same route. If one
 * comes back, or the route changes, the others wait until none is on its way. Then they are sent again in their order.
 */
export class CallLine {
  /** Calls that have not ended. */
  open = 0;
  /** Calls that are on their way or run. */
  sent = 0;
  /** The link or the local role that has the sent calls. */
  route: unknown = undefined;
  /** See `CallHead.series`. */
  series = 0;
  /** The owner that the last refusal named. */
  hint: string | undefined = undefined;
  #waiting: LineCall[] | undefined = undefined;

  get hasWaiting(): boolean {
    return this.#waiting !== undefined;
  }

  hold(call: LineCall): void {
    (this.#waiting ??= []).push(call);
  }

  /** Sends the waiting calls, unless earlier ones are still on their way. */
  resume(): void {
    const { hint } = this;
    const waiting = this.#waiting;
    if (waiting === undefined || this.sent > 0) return;
    this.#waiting = undefined;
    this.hint = undefined;
    waiting.sort((left, right) => left.sequence - right.sequence);
    for (const call of waiting) {
      if (call.isOver) continue;
      // Behind a call that waits again, no attempt can succeed.
      if (this.hasWaiting) this.hold(call);
      else call.attempt(hint);
    }
  }
}
