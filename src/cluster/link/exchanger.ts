import { after, type Clock } from '../../base/clock.ts';
import { emptyBytes } from '../../base/bytes.ts';
import type { PayloadView } from '../../base/payload-view.ts';
import type { ExchangeRequest, Link, StreamSink } from './api.ts';
import { Dial, type DialDeps } from './dial.ts';
import type { LinkHub } from './link-hub.ts';
import type { LinkOptions } from './link-options.ts';

/**
 * Implements `Links.exchange`, which sends one request to a node and receives its response, even if there is no link to
 * that node yet. Gossip and the clock check call it. It uses the *link*, the regular connection between the two nodes,
 * if there is one, and otherwise a short-lived connection. `done` gets `undefined` after any failure or the timeout.
 */
export class Exchanger {
  readonly #hub: LinkHub;
  readonly #clock: Clock;
  readonly #dialDeps: DialDeps;
  readonly #options: LinkOptions;
  /** The cancel function of each exchange in progress. */
  readonly #activeExchanges = new Set<() => void>();
  #isStopped = false;

  constructor(dialDeps: DialDeps, options: LinkOptions) {
    this.#hub = dialDeps.hub;
    this.#clock = dialDeps.clock;
    this.#dialDeps = dialDeps;
    this.#options = options;
  }

  exchange(request: ExchangeRequest, done: (response: Uint8Array | undefined) => void): void {
    if (this.#isStopped) {
      this.#clock.afterTurn(() => done(undefined));
      return;
    }
    let cleanup: () => void = doNothing;
    const finish = (response: Uint8Array | undefined): void => {
      if (!this.#activeExchanges.delete(stop)) return;
      cancelTimer();
      cleanup();
      this.#hub.metrics.count(response === undefined ? 'exchange-failed' : 'exchange');
      done(response);
    };
    const stop = (): void => finish(undefined);
    this.#activeExchanges.add(stop);
    const cancelTimer = this.#clock.setTimer(after(this.#clock.now(), request.timeoutMs), stop);
    const link = this.#findLink(request);
    if (link !== undefined) {
      if (!sendRequest(link, request, finish)) this.#clock.afterTurn(stop);
      return;
    }
    if (this.#activeExchanges.size > this.#options.exchangesMax) {
      this.#clock.afterTurn(stop);
      return;
    }
    // The purpose `exchange` tells the other node that this connection does not replace the regular link. An empty name
    // accepts any node.
    const intent = { purpose: 'exchange', insists: false, expectedName: request.name ?? '' } as const;
    const dial = new Dial(this.#dialDeps, intent, (outcome) => {
      if (outcome.kind !== 'welcome') {
        stop();
        return;
      }
      cleanup = () => outcome.link.close('closed');
      // `false` keeps the connection private: it does not become the peer's regular link.
      this.#hub.bringUp(outcome.link, outcome.peer, false);
      if (!sendRequest(outcome.link, request, finish)) stop();
    });
    cleanup = () => dial.cancel();
    dial.start(request.address, Math.min(request.timeoutMs, this.#options.dialTimeoutMs));
  }

  /** Fails all current and future exchanges. */
  stop(): void {
    this.#isStopped = true;
    for (const stop of this.#activeExchanges) stop();
  }

  #findLink(request: ExchangeRequest): Link | undefined {
    if (request.name !== undefined) return this.#hub.findLink(request.name);
    return this.#hub.links().find((link) => link.peer.address === request.address && link.peer.role === 'peer');
  }
}

function doNothing(): void {
  // Nothing is open yet.
}

/**
 * Opens the request stream, and returns false if that fails. `done` may be called more than once; the first call
 * counts.
 */
function sendRequest(link: Link, request: ExchangeRequest, done: (response: Uint8Array | undefined) => void): boolean {
  let response: Uint8Array | undefined;
  const sink: StreamSink = {
    onNext: (payload: PayloadView) => {
      response = payload.data().slice();
    },
    onComplete: () => done(response),
    onFail: () => done(undefined),
    onCredit: () => undefined,
    onCancel: () => undefined,
  };
  const { kind, data } = request;
  const stream = link.open({ kind, interaction: 'response', metadata: emptyBytes, data, credit: 1 }, sink);
  // Instead of a stream, `open` returns the reason why it could not open one.
  return typeof stream !== 'string';
}
