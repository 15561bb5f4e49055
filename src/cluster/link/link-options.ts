/**
 * Options of links, the RSocket connections of a node. The other side is a member of the cluster, a guest (a scalebus
 * program that is not a member, such as the command line), or an RSocket client (any other RSocket program). "Hello" is
 * the handshake in which members and guests authenticate.
 */
import { ClusterError } from '../../base/errors.ts';
import { wireVersion, wireVersionMin, type WireVersions } from '../../base/limits.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { PeerCertificate } from '../../io/transport/connections.ts';
import type { LinkPeer } from './api.ts';
import { type EngineOptions, resolveEngineOptions } from './machine/rsocket-options.ts';

/** Options of the links of a node or guest. */
export interface LinkOptions {
  /** Number of members above which a warning is logged. The node still has a link to each of them. @defaultValue 200 */
  readonly linksMax: number;
  /** Maximum connections of guests and RSocket clients. Members do not count against it. @defaultValue 1000 */
  readonly acceptedMax: number;
  /** Maximum accepted connections that have not finished the handshake. @defaultValue 128 */
  readonly pendingHellosMax: number;
  /** Time that a new connection has to finish the handshake. @defaultValue 5000 */
  readonly helloTimeoutMs: number;
  /**
   * Bytes that a new connection may send before it finishes the handshake. An RSocket client that sends more is paused
   * until its login is checked. @defaultValue 65536
   */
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
   * How often each side checks that the other is alive. It sends a KEEPALIVE if it has received nothing recently. @defaultValue
   * 5000 for guests and RSocket servers, 2000 between nodes
   */
  readonly keepAliveMs: number;
  /**
   * A link that has received nothing for this time is closed as `silent`. Time in which this process was blocked does
   * not count.
   * @defaultValue 30000 for guests and RSocket servers, 12000 between nodes
   */
  readonly lifetimeMs: number;
  /**
   * Interval at which the links to members are checked. After four checks without data, a member is dialed through a
   * relay. @defaultValue 500
   */
  readonly watchMs: number;
  /** Time that a replaced link has to finish its calls. @defaultValue 10000 */
  readonly replacedDrainMs: number;
  /**
   * Maximum number of concurrent single requests (*exchanges*) to nodes without a link, which each need a short-lived
   * connection. Further ones fail immediately. @defaultValue 64
   */
  readonly exchangesMax: number;
  /**
   * The cluster keys, newest first. This node authenticates with the first and accepts any. @defaultValue []: no key
   */
  readonly keys: readonly Uint8Array[];
  /**
   * Decides on a peer that has a key, but cannot encrypt its link with it. @defaultValue accepts all, as a guest does
   * when it dials
   */
  readonly allowsPlain: (peer: LinkPeer) => boolean;
  /**
   * Finishes the handshake with a node from before 0.4.0, for a dial that only verifies its address. @defaultValue false
   */
  readonly dialsOldMembers: boolean;
  /**
   * Finds the key of an account by the guest's name. Such a guest authenticates with it instead of the cluster key. @defaultValue
   * undefined: no accounts
   */
  readonly accountKey: ((name: string) => Uint8Array | undefined) | undefined;
  /** Largest payload that an account may send. @defaultValue undefined: the same as for members */
  readonly accountPayloadMaxBytes: number | undefined;
  /** Optional features of this build, beyond its wire version. @defaultValue [] */
  readonly capabilities: readonly string[];
  /** The wire versions that this node supports. @defaultValue all that this build supports */
  readonly wireVersions: WireVersions;
  /** Decides which RSocket clients may connect. @defaultValue undefined: none */
  readonly authenticate: RsocketAccountAuthenticator | undefined;
  /**
   * Logs in an RSocket client, and takes precedence over `authenticate`. It rate-limits wrong secrets itself, and
   * rejects with the reason for the client. @defaultValue undefined
   */
  readonly logIn: ((client: RsocketClient) => Promise<AccountLogin>) | undefined;
  /**
   * Registers the connection of an RSocket client with its account, until the returned function is called. Calls `end`
   * when the account changes or the heap is full, and throws to reject the client. @defaultValue undefined: no accounts
   */
  readonly connectAccount: ((account: string, end: (why?: string) => void) => Unlisten) | undefined;
  /**
   * Checks whether the certificate of the other side belongs to the node of this name. @defaultValue undefined: any
   * certificate does
   */
  readonly checkCertificate: CertificateCheck | undefined;
  /** Limits of each connection. */
  readonly engine: EngineOptions;
}

/** The contents of an RSocket client's SETUP frame, and where the client connects from. */
export interface RsocketClient {
  readonly remote: string;
  readonly certificate: PeerCertificate | undefined;
  readonly metadataMime: string;
  readonly dataMime: string;
  readonly metadata: Uint8Array;
  readonly data: Uint8Array;
}

/**
 * The account as which an RSocket client acts. It has the `call` permission and the quotas of that account, and a
 * change of the account disconnects it.
 */
export interface RsocketAccount {
  readonly account: string;
}

/** An RSocket client that has given the password or a token of an account. */
export interface AccountLogin extends RsocketAccount {
  /** Throws `unauthorized` unless the login may call the service. */
  readonly requireCall: (service: string) => void;
  /** Calls `end` when the login expires or is revoked. */
  readonly watch: (end: () => void) => Unlisten;
}

/**
 * Authenticates an RSocket client. Returns a name for a client that may call the services of your program, or
 * `undefined` to reject it. A rejected promise, an exception, or the name of a member or a guest also rejects it.
 * Several clients may have the same name.
 */
export type RsocketAuthenticator = (client: RsocketClient) => Promise<string | undefined>;

/** An `RsocketAuthenticator` that may also return the account of the client. */
export type RsocketAccountAuthenticator = (client: RsocketClient) => Promise<RsocketAccount | string | undefined>;

/**
 * Checks a certificate against the name that its owner claims in the handshake. `dialed`: this side dialed the other;
 * `accepted`: it was dialed.
 */
export type CertificateCheck = (certificate: PeerCertificate, name: string, side: 'dialed' | 'accepted') => boolean;

/** `LinkOptions` before the defaults are applied. */
export type GivenLinkOptions = Partial<Omit<LinkOptions, 'engine'>> & { readonly engine?: Partial<EngineOptions> };

/**
 * Keep-alive times of links between nodes. They are shorter than those of guests, so that calls and events stop going
 * to a dead node within seconds.
 */
export const nodeLinkTimes: Pick<LinkOptions, 'keepAliveMs' | 'lifetimeMs'> = { keepAliveMs: 2000, lifetimeMs: 12_000 };

/** Fills in the defaults. Throws `invalid-options` if `lifetimeMs` is not above `keepAliveMs`. */
export function resolveLinkOptions(overrides: GivenLinkOptions = {}): LinkOptions {
  const options = { ...linkDefaults, ...overrides, engine: resolveEngineOptions(overrides.engine) };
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
  allowsPlain: () => true,
  dialsOldMembers: false,
  accountKey: undefined,
  accountPayloadMaxBytes: undefined,
  capabilities: [],
  wireVersions: { min: wireVersionMin, max: wireVersion },
  authenticate: undefined,
  logIn: undefined,
  connectAccount: undefined,
  checkCertificate: undefined,
};
