import { ClusterError } from '../../base/errors.js';
import { wireVersion, wireVersionMin, type WireVersions } from '../../base/limits.js';
import type { Unlisten } from '../../base/listeners.js';
import type { PeerCertificate } from '../../io/transport/connections.js';
import { type EngineOptions, resolveEngineOptions } from './machine/rsocket-options.js';

/** Options of the links of a node or guest. */
export interface LinkOptions {
  /** Members above which a warning is logged. The node still has a link to each of them. @defaultValue 200 */
  readonly linksMax: number;
  /** Most connections of guests and RSocket clients. Connections of members are never refused for their number. @defaultValue 1000 */
  readonly acceptedMax: number;
  /** Most accepted connections that have not finished hello. @defaultValue 128 */
  readonly pendingHellosMax: number;
  /** Time that a new connection has to finish hello. @defaultValue 5000 */
  readonly helloTimeoutMs: number;
  /** Bytes that a new connection may send before it finishes hello. An RSocket client that sends more waits until its login is decided. @defaultValue 65536 */
  readonly helloBytesMax: number;
  /** Time that a dial has to connect. @defaultValue 5000 */
  readonly dialTimeoutMs: number;
  /** Time that the node with the larger name of a pair waits for the other to dial. @defaultValue 500 */
  readonly dialYieldMs: number;
  /** First wait before a lost link is dialed again; it doubles, with jitter, up to `redialMaxMs`. @defaultValue 100 */
  readonly redialMinMs: number;
  /** Longest wait between two dials. @defaultValue 10000 */
  readonly redialMaxMs: number;
  /**
   * How often each side checks that the other is alive; it sends a KEEPALIVE if it has not heard from it recently. @defaultValue 5000 for
   * guests and RSocket servers, 2000 between nodes
   */
  readonly keepAliveMs: number;
  /**
   * A link that has received nothing for this time is closed as `silent`. Time in which this process was blocked does not count.
   * @defaultValue 30000 for guests and RSocket servers, 12000 between nodes
   */
  readonly lifetimeMs: number;
  /** Time between two looks at the links to members. After four looks without a byte, a link is dialed through a relay. @defaultValue 500 */
  readonly watchMs: number;
  /** Time that a replaced link has to finish its calls. @defaultValue 10000 */
  readonly replacedDrainMs: number;
  /** Most exchanges over short-lived connections at one time; further ones fail at once. @defaultValue 64 */
  readonly exchangesMax: number;
  /** The cluster keys, newest first. This node proves itself with the first and accepts any. @defaultValue []: no key */
  readonly keys: readonly Uint8Array[];
  /** Refuses dialers that do not prove their key first. @defaultValue false */
  readonly refusesOldHello: boolean;
  /** The key of an account, by the guest's name: such a guest proves this one instead of the cluster key. @defaultValue undefined: no accounts */
  readonly accountKey: ((name: string) => Uint8Array | undefined) | undefined;
  /** Longest payload that an account may send. @defaultValue undefined: as long as those of members */
  readonly accountPayloadMaxBytes: number | undefined;
  /** Optional features of this build, beyond its wire version. @defaultValue [] */
  readonly capabilities: readonly string[];
  /** The wire versions that this node supports. @defaultValue all that this build supports */
  readonly wireVersions: WireVersions;
  /** Decides which RSocket clients may connect. @defaultValue undefined: none */
  readonly authenticate: RsocketAccountAuthenticator | undefined;
  /** Takes the place of `authenticate`. It limits wrong secrets itself, and rejects with the reason for the client. @defaultValue undefined */
  readonly logIn: ((client: RsocketClient) => Promise<AccountLogin>) | undefined;
  /**
   * Counts the connection of an RSocket client that acts as an account, until the result is called. It calls `end` when the account changes or the heap is full,
   * and throws to refuse the client. @defaultValue undefined: no accounts
   */
  readonly connectAccount: ((account: string, end: (why?: string) => void) => Unlisten) | undefined;
  /** Says whether the certificate of the other side belongs to the node of this name. @defaultValue undefined: any certificate does */
  readonly checkCertificate: CertificateCheck | undefined;
  /** Limits of each connection. */
  readonly engine: EngineOptions;
}

/** What an RSocket client sent in its SETUP. */
export interface RsocketClient {
  readonly remote: string;
  readonly certificate: PeerCertificate | undefined;
  readonly metadataMime: string;
  readonly dataMime: string;
  readonly metadata: Uint8Array;
  readonly data: Uint8Array;
}

/** The account as which an RSocket client acts. It has the `call` permission and the quotas of that account, and a change of the account disconnects it. */
export interface RsocketAccount {
  readonly account: string;
}

/** An RSocket client that has given the password or a token of an account. */
export interface AccountLogin extends RsocketAccount {
  /** See `LinkPeer.requireCall`. */
  readonly requireCall: (service: string) => void;
  /** Calls `end` when the login expires or is revoked. */
  readonly watch: (end: () => void) => Unlisten;
}

/**
 * Decides on an RSocket client: returns a name for one that is trusted like a node, or `undefined` to refuse it. A promise that rejects, an exception, and the name
 * of a member or a guest refuse it too. A later client of the same name replaces the earlier one.
 */
export type RsocketAuthenticator = (client: RsocketClient) => Promise<string | undefined>;

/** An `RsocketAuthenticator` that may also return the account of the client. */
export type RsocketAccountAuthenticator = (client: RsocketClient) => Promise<RsocketAccount | string | undefined>;

/** Compares a certificate with the name that its owner says in hello. `dialed`: this side dialed the other; `accepted`: it was dialed. */
export type CertificateCheck = (certificate: PeerCertificate, name: string, side: 'dialed' | 'accepted') => boolean;

/** The options with all of them optional. */
export type GivenLinkOptions = Partial<Omit<LinkOptions, 'engine'>> & { readonly engine?: Partial<EngineOptions> };

/** Keep-alive of links between nodes: shorter than that of guests, so that calls and events leave a dead node within seconds. */
export const nodeLinkTimes: Pick<LinkOptions, 'keepAliveMs' | 'lifetimeMs'> = { keepAliveMs: 2000, lifetimeMs: 12_000 };

/** Fills in the defaults. Throws `invalid-options` if `lifetimeMs` is not above `keepAliveMs`. */
export function resolveLinkOptions(given: GivenLinkOptions = {}): LinkOptions {
  const options = { ...linkDefaults, ...given, engine: resolveEngineOptions(given.engine) };
  if (options.lifetimeMs <= options.keepAliveMs) {
    throw new ClusterError('invalid-options', `lifetimeMs ${options.lifetimeMs} must be above keepAliveMs`);
  }
  return options;
}

const linkDefaults: Omit<LinkOptions, 'engine'> = {
  linksMax: 200,
  acceptedMax: 1000,
  pendingHellosMax: 128,
  helloTimeoutMs: 5000,
  helloBytesMax: 65_536,
  dialTimeoutMs: 5000,
  dialYieldMs: 500,
  redialMinMs: 100,
  redialMaxMs: 10_000,
  keepAliveMs: 5000,
  lifetimeMs: 30_000,
  watchMs: 500,
  replacedDrainMs: 10_000,
  exchangesMax: 64,
  keys: [],
  refusesOldHello: false,
  accountKey: undefined,
  accountPayloadMaxBytes: undefined,
  capabilities: [],
  wireVersions: { min: wireVersionMin, max: wireVersion },
  authenticate: undefined,
  logIn: undefined,
  connectAccount: undefined,
  checkCertificate: undefined,
};
