import { ignoringSink } from './machine/ignoring-sink.ts';
import { isNodeName } from '../../base/ids.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { textToBytes } from '../../base/text.ts';
import { type IncomingStream, type LinkPeer, type Stream, type StreamSink, streamErrorCodes } from './api.ts';
import {
  commonVersion,
  type HelloConnection,
  type HelloDeps,
  type HelloRefusal,
  introduce,
  isOtherCluster,
  toPeer,
} from './hello-dialer.ts';
import {
  decodeHello,
  deriveLinkKey,
  encryptionCapability,
  encodeHello,
  encodeWelcome,
  type HelloMessage,
  findProvedKey,
  guestNamePrefix,
  prove,
  splitProof,
  type Transcript,
  withProof,
} from './hello-message.ts';
import type { GuessLimit, LoginAttempt } from '../access/guess-limit.ts';
import type { LinkErrorLog } from './link-error-log.ts';
import { isOldMember } from './old-peers.ts';
import { remoteToHost } from '../../base/ip-range.ts';
import { must } from '../../base/assert.ts';

/** A hello whose proof is valid. The owner calls either `welcome` or `refuse` once, now or later. */
export interface AuthenticatedHello {
  readonly message: HelloMessage;
  readonly peer: LinkPeer;
  /** Accepts the hello. The owner MUST call `bringUp` right after it, before anything else is sent. */
  welcome(): void;
  refuse(why: HelloRefusal): void;
}

export interface HelloAcceptorDeps extends HelloDeps {
  /** Throttles addresses and accounts that have sent too many wrong keys. */
  readonly guesses: GuessLimit;
  /** Logs link errors that an operator must fix. */
  readonly errorLog: LinkErrorLog;
  /** The address that the connection comes from. */
  readonly remote: string;
  readonly connection: HelloConnection;
}

/**
 * The acceptor's side of the handshake that authenticates a new connection from a node or a *guest*, a program that is
 * not a member. The dialer introduces itself with a *hello*, and this side responds with a *challenge*. The dialer then
 * sends a *proof*: an HMAC of both messages under the cluster key, or under its account's key.
 *
 * A valid proof goes to `onAuthenticated`, whose caller decides whether the connection becomes a link. A proof of the
 * kind `question` only requests this side's proof, and no link. See `hello-message.ts` for the formats.
 */
export class HelloAcceptor {
  readonly #deps: HelloAcceptorDeps;
  readonly #onAuthenticated: (hello: AuthenticatedHello) => void;
  #state: 'waiting' | 'challenged' | 'over' = 'waiting';
  /** The hello and the challenge as they were sent. Both proofs cover them. */
  #transcript: Transcript = { hello: emptyBytes, challenge: emptyBytes };
  #message: HelloMessage | undefined;
  /** The account whose key the dialer must prove. Undefined if it must prove the cluster key. */
  #account: string | undefined;

  constructor(deps: HelloAcceptorDeps, onAuthenticated: (hello: AuthenticatedHello) => void) {
    this.#deps = deps;
    this.#onAuthenticated = onAuthenticated;
  }

  /** Handles one request of the handshake. */
  onRequest(incoming: IncomingStream): StreamSink {
    const { stream } = incoming;
    const bytes = incoming.payload.data().slice();
    const decoded = decodeHello(bytes);
    const isProof = decoded?.kind === 'proof' || decoded?.kind === 'question';
    if (decoded?.kind === 'hello' && this.#state === 'waiting') this.#onHello(stream, bytes, decoded.message);
    else if (isProof && this.#state === 'challenged') this.#onProof(stream, bytes, decoded.kind === 'proof');
    else refuseHello(stream, 'malformed');
    return ignoringSink;
  }

  #onHello(stream: Stream, bytes: Uint8Array, message: HelloMessage): void {
    const { self, options, errorLog, remote } = this.#deps;
    if (!message.dialerFirst || isOldMember(message)) {
      // The name is not authenticated, so the log is limited by address. `incompatible` is the refusal for which such a
      // peer tells its operator to update the older side.
      errorLog.report('old-dialer', remoteToHost(remote), { name: message.name });
      refuseHello(stream, 'incompatible');
      return;
    }
    if (commonVersion(message, options.wireVersions) === undefined) {
      refuseHello(stream, 'incompatible');
      return;
    }
    if (isOtherCluster(message, self, options)) {
      refuseHello(stream, 'other-cluster');
      return;
    }
    // An empty name means that the dialer accepts any node.
    if (message.expectedName !== '' && message.expectedName !== self.name) {
      refuseHello(stream, 'wrong-name');
      return;
    }
    this.#state = 'challenged';
    this.#message = message;
    const challenge = encodeHello('challenge', introduce(this.#deps, message.name));
    this.#transcript = { hello: bytes, challenge };
    const accountKey = message.role === 'guest' ? options.accountKey?.(message.name) : undefined;
    this.#account = accountKey === undefined ? undefined : message.name;
    stream.nextAndComplete(emptyBytes, challenge);
  }

  #onProof(stream: Stream, bytes: Uint8Array, isLinkRequested: boolean): void {
    const { secrets, guesses: guessLimit } = this.#deps;
    const message = must(this.#message, 'a hello before its proof');
    const login = this.#toLogin(message);
    // Each connection gets only one attempt.
    this.#state = 'over';
    // The refusal `held-back` tells the dialer that it is locked out after too many wrong keys.
    if (!guessLimit.allows(login)) {
      refuseHello(stream, 'held-back');
      return;
    }
    const proof = splitProof(bytes)?.proof ?? emptyBytes;
    const keys = this.#findKeys();
    const key = keys && findProvedKey(secrets, keys, 'dialer', { ...this.#transcript, proof });
    guessLimit.recordResult(login, key !== undefined);
    if (key === undefined) {
      refuseHello(stream, 'wrong-key');
      return;
    }
    this.#onProved(stream, message, key, isLinkRequested);
  }

  #onProved(stream: Stream, message: HelloMessage, key: Uint8Array, isLinkRequested: boolean): void {
    const { secrets, options, connection, errorLog } = this.#deps;
    const welcome = (): void =>
      stream.nextAndComplete(emptyBytes, withProof(encodeWelcome(), prove(secrets, key, 'acceptor', this.#transcript)));
    const announced = toPeer(message, commonVersion(message, options.wireVersions) ?? 0, options.capabilities);
    const account = this.#account;
    const peer = account === undefined ? announced : { ...announced, name: nameAccountLink(message), account };
    const encrypt = key.length === 0 || connection.link.isEncrypted ? undefined : this.#deps.encrypt;
    // The kind of the proof does not count here, because no proof covers it.
    if (encrypt !== undefined && message.capabilities.includes(encryptionCapability)) {
      welcome();
      this.#state = 'challenged';
      connection.encrypt(encrypt, deriveLinkKey(secrets, key, this.#transcript));
    } else if (!isLinkRequested) {
      welcome();
    } else if (encrypt === undefined || options.allowsPlain(peer)) {
      this.#onAuthenticated({ message, peer, welcome, refuse: (why) => refuseHello(stream, why) });
    } else {
      errorLog.report('plain-peer', account ?? (peer.role === 'peer' ? peer.name : remoteToHost(this.#deps.remote)));
      refuseHello(stream, 'incompatible');
    }
  }

  /**
   * The keys that are valid for the dialer now: its account's, or the cluster's. They are read again for the proof,
   * which can come seconds after the hello. If the account was deleted meanwhile, this returns `undefined`. An empty
   * list would mean that no key is needed, and would let anybody in.
   */
  #findKeys(): readonly Uint8Array[] | undefined {
    const { options } = this.#deps;
    if (this.#account === undefined) return options.keys;
    const key = options.accountKey?.(this.#account);
    return key && [key];
  }

  /**
   * Describes the attempt for the limit on wrong keys, which locks out an address after too many. An *edge* is a node
   * at another site that connects as a guest under the name of its account. Edges are counted separately from nodes and
   * command-line clients. Otherwise an edge whose account does not exist would keep failing, and lock out everything
   * else at its address.
   */
  #toLogin(message: HelloMessage): LoginAttempt {
    const isNamedGuest = message.role === 'guest' && !message.name.startsWith(guestNamePrefix);
    const { remote } = this.#deps;
    return {
      way: isNamedGuest ? 'edge' : 'cluster',
      remote,
      account: this.#account ?? '',
      client: nameAccountLink(message),
    };
  }
}

function refuseHello(stream: Stream, why: HelloRefusal): void {
  stream.fail(streamErrorCodes.rejected, textToBytes(why));
}

/**
 * Prefix of a capability that names the dialing node, so that several nodes can share one account. Each then replaces
 * only its own earlier link.
 */
export const accountNodeCapability = 'node:';

/**
 * Returns the link name for a guest with an account: `account/node` if it announces a node name, otherwise the account
 * name.
 */
function nameAccountLink({ name, capabilities }: HelloMessage): string {
  const node = capabilities
    .find((capability) => capability.startsWith(accountNodeCapability))
    ?.slice(accountNodeCapability.length);
  return node === undefined || node === name || !isNodeName(node) ? name : `${name}/${node}`;
}
