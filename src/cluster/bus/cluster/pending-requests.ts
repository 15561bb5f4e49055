import type { ResponseSink, ResponseSource } from '../responses.ts';

/** Counts this node's open requests to one peer's responders, for each group with the strategy `least-pending`. */
export class PendingRequests {
  readonly #counts = new Map<string, number>();

  countOf(group: string): number {
    return this.#counts.get(group) ?? 0;
  }

  /** Sends a request with `send`, and counts it for the groups until it ends or is cancelled. */
  track(
    groups: readonly NamedGroup[],
    sink: ResponseSink,
    send: (sink: ResponseSink) => ResponseSource,
  ): ResponseSource {
    let isOpen = true;
    const close = (): void => {
      if (isOpen) this.#change(groups, -1);
      isOpen = false;
    };
    const source = send({
      onResponse: (value, headers) => sink.onResponse(value, headers),
      onEnd: (error) => {
        close();
        sink.onEnd(error);
      },
    });
    // The request is counted only now, because `send` may throw. If it has already ended, the two changes cancel out.
    this.#change(groups, 1);
    return {
      request: (count) => source.request(count),
      cancel: () => {
        close();
        source.cancel();
      },
    };
  }

  #change(groups: readonly NamedGroup[], delta: 1 | -1): void {
    for (const { name } of groups) {
      const count = this.countOf(name) + delta;
      if (count === 0) this.#counts.delete(name);
      else this.#counts.set(name, count);
    }
  }
}

interface NamedGroup {
  readonly name: string;
}
