import { type Address, findAddress } from '../../base/address.ts';
import { after, type CancelTimer, type Clock } from '../../base/clock.ts';
import type { Connection, Connections, DialFailure } from '../../io/transport/connections.ts';
import { findTlsError } from '../../io/transport/tls-errors.ts';
import type { LinkPeer } from './api.ts';
import { ClusterError } from '../../base/errors.ts';
import {
  HelloDialer,
  type HelloConnection,
  type HelloDeps,
  type HelloIntent,
  type HelloOutcome,
  type HelloRefusal,
} from './hello-dialer.ts';
import type { LinkHub } from './link-hub.ts';
import type { RsocketLink } from './rsocket-link.ts';

/**
 * How one dial ended. `'welcome'` means that the handshake has succeeded. The link is not up yet: the caller decides
 * whether to use it. `'refused'` means that the handshake failed, and `'unreachable'` that no connection was
 * established.
 */
export type DialOutcome =
  | { readonly kind: 'welcome'; readonly link: RsocketLink; readonly peer: LinkPeer }
  | { readonly kind: 'unreachable'; readonly fault: DialFailure; readonly tlsReason?: string | undefined }
  | { readonly kind: 'refused'; readonly why: HelloRefusal };

/**
 * One attempt to open a *link*, an authenticated RSocket connection to another node. It connects, runs the handshake
 * (the *hello*), and reports the outcome once, never synchronously from `start`. Retries are up to the caller.
 */
export class Dial {
  readonly #deps: DialDeps;
  /** The purpose of the connection and the name that the other node must have. */
  readonly #intent: HelloIntent;
  readonly #done: (outcome: DialOutcome) => void;
  #link: RsocketLink | undefined;
  #cancelTimer: CancelTimer | undefined;
  #hasEnded = false;

  constructor(deps: DialDeps, intent: HelloIntent, done: (outcome: DialOutcome) => void) {
    this.#deps = deps;
    this.#intent = intent;
    this.#done = done;
  }

  start(addressString: string, timeoutMs: number): void {
    const address = toAddress(addressString);
    if (address === undefined) {
      this.#deps.clock.afterTurn(() => this.#finish({ kind: 'unreachable', fault: 'failed' }));
      return;
    }
    this.#deps.hub.metrics.count('dialed');
    this.#deps.connections.dial(address, { timeoutMs }).then(
      (connection) => this.#onConnected(connection),
      (error: unknown) =>
        this.#finish({ kind: 'unreachable', fault: toDialFailure(error), tlsReason: findTlsReason(error) }),
    );
  }

  /** Aborts the attempt and closes its connection, without reporting an outcome. */
  cancel(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#cancelTimer?.();
    this.#link?.close('closed');
  }

  #onConnected(connection: Connection): void {
    if (this.#hasEnded) {
      connection.destroy();
      return;
    }
    const { hub, hello } = this.#deps;
    const current = {
      link: this.#watch(hub.create(connection, true)),
      encrypt: (encrypt, psk) => void (current.link = this.#watch(hub.encrypt(current.link, encrypt, psk))),
    } satisfies HelloConnection;
    new HelloDialer(hello, this.#intent, current, (outcome) => this.#onHello(current.link, outcome)).start();
  }

  /** Makes a link the one of this attempt, and starts its timeout. */
  #watch(link: RsocketLink): RsocketLink {
    const { hub, clock, hello } = this.#deps;
    this.#link = link;
    this.#cancelTimer?.();
    this.#cancelTimer = clock.setTimer(after(clock.now(), hello.options.helloTimeoutMs), () => {
      hub.metrics.count('hello-timeout');
      link.close('silent');
    });
    return link;
  }

  #onHello(link: RsocketLink, outcome: HelloOutcome): void {
    if (outcome.kind === 'welcome') {
      this.#finish({ kind: 'welcome', link, peer: outcome.peer });
      return;
    }
    this.#deps.hub.metrics.count(outcome.why === 'duplicate' ? 'duplicate' : 'refused-hello');
    link.close('closed');
    this.#finish(outcome);
  }

  #finish(outcome: DialOutcome): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#cancelTimer?.();
    this.#done(outcome);
  }
}

export interface DialDeps {
  /** Creates and tracks all connections of this process. */
  readonly hub: LinkHub;
  readonly clock: Clock;
  readonly connections: Pick<Connections, 'dial' | 'tls'>;
  readonly hello: HelloDeps;
}

/** Parses `host:port`, or the path of a Unix socket. */
export function toAddress(text: string): Address | undefined {
  // `addressToText` adds a port to a path too; it has no meaning there.
  return text.startsWith('/') ? { host: text.replace(/:\d+$/, ''), port: 0 } : findAddress(text);
}

function toDialFailure(error: unknown): DialFailure {
  // The transport sets `details` to `refused` for a closed port, and to `silent` for a timeout.
  const details = error instanceof ClusterError ? error.details : undefined;
  return details === 'refused' || details === 'silent' ? details : 'failed';
}

function findTlsReason(error: unknown): string | undefined {
  return error instanceof ClusterError ? findTlsError(error.cause)?.reason : undefined;
}
