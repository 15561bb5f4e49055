import { emptyBytes } from '../../base/bytes.ts';
import type { WireVersions } from '../../base/limits.ts';
import type { PayloadView } from '../../base/payload-view.ts';
import { bytesToText } from '../../base/text.ts';

import {
  labelCapability,
  type LinkEndReason,
  type LinkPeer,
  type StreamFault,
  type StreamSink,
  traitPrefix,
} from './api.ts';
import type { Secrets } from '../../base/secrets.ts';
import type { EncryptConnection } from '../../io/transport/connections.ts';
import { connectionErrorCodes } from './machine/frame.ts';
import {
  decodeHello,
  deriveLinkKey,
  encryptionCapability,
  encodeHello,
  encodeProof,
  type HelloMessage,
  findProvedKey,
  nonceBytes,
  prove,
  splitProof,
  type Transcript,
  withProof,
} from './hello-message.ts';
import type { LinkOptions } from './link-options.ts';
import { isOldMember, memberCapability } from './old-peers.ts';
import type { RsocketLink } from './rsocket-link.ts';
import { helloByte } from './stream-kinds.ts';
import { isRestoredLabel } from '../../base/restored-label.ts';

/** The identity that this node presents in the handshake. */
export interface Introduction {
  readonly name: string;
  readonly epoch: number;
  readonly role: 'peer' | 'guest';
  readonly address: string;
}

/** The purpose and the expected peer of a dialed connection. */
export interface HelloIntent {
  /**
   * `link` for the regular connection between the two sides, and `exchange` for an additional one that does not replace
   * it.
   */
  readonly purpose: 'link' | 'exchange';
  /**
   * True if this connection should replace an existing link. Otherwise a tie-break decides between two connections of
   * one pair of nodes: the one that the node with the smaller name has dialed wins.
   */
  readonly insists: boolean;
  /** The name that the other node must have; empty accepts any. */
  readonly expectedName: string;
}

/** Why a handshake failed: the acceptor's reason for refusing it, or one that this side detected. */
export type HelloRefusal =
  /** The two sides have different keys. */
  | 'wrong-key'
  /** Too many wrong keys have come from this address. */
  | 'held-back'
  /** The other side's certificate does not contain its name. */
  | 'wrong-certificate'
  /** The other side rejects the key or the certificate of this side. */
  | 'unauthorized'
  | 'incompatible'
  /** The other side is a node from before 0.4.0. */
  | 'too-old'
  /** The other side cannot encrypt the link, and this side no longer accepts that. */
  | 'plain'
  /** One side belongs to a cluster restored from a backup, and the other does not belong to that cluster. */
  | 'other-cluster'
  // The two nodes already have a link, which wins the tie-break.
  | 'duplicate'
  // One side has an outdated epoch.
  | 'stale'
  | 'name-taken'
  | 'wrong-name'
  | 'full'
  // The other side is stopping.
  | 'leaving'
  | 'malformed'
  /** The other side is not a scalebus node. */
  | 'no-node'
  /** The other side accepted the connection, but did not respond in time. */
  | 'silent'
  /** The other side reset the connection: it is not a scalebus node, or it is full or stopping. */
  | 'reset'
  | 'closed';

/** How a handshake ended. */
export type HelloOutcome =
  | { readonly kind: 'welcome'; readonly peer: LinkPeer }
  | { readonly kind: 'refused'; readonly why: HelloRefusal };

/** The connection on which a handshake runs. */
export interface HelloConnection {
  /** The current link, which `encrypt` replaces. */
  readonly link: RsocketLink;
  encrypt(encrypt: EncryptConnection, psk: Uint8Array): void;
}

/**
 * The dialer's side of the handshake that authenticates a new connection to a node. `Dial` runs it. See
 * `hello-message.ts` for the messages.
 *
 * It introduces itself with the *hello*, and checks the acceptor's response, the *challenge*: certificate, cluster,
 * name, wire version and epoch. An *epoch* is a number that is higher each time a node of the same name starts. The
 * dialer then sends its *proof*, an HMAC of both messages under its key, and verifies the acceptor's proof in the
 * *welcome*.
 *
 * `done` is called once, and reports a welcome only after both sides have proved their key. The caller enforces the
 * timeout, and closes the link after a refusal.
 */
export class HelloDialer {
  readonly #connection: HelloConnection;
  readonly #encrypt: EncryptConnection | undefined;
  readonly #secrets: Secrets;
  readonly #options: LinkOptions;
  readonly #done: (outcome: HelloOutcome) => void;
  readonly #expectedName: string;
  readonly #hello: Uint8Array;
  readonly #self: Introduction;
  readonly #epochs: EpochMemory | undefined;
  /** Read once, so that a rotation during the handshake cannot give the proof and TLS different keys. */
  readonly #key: Uint8Array;
  #isDone = false;

  constructor(
    deps: HelloDeps,
    intent: HelloIntent,
    connection: HelloConnection,
    done: (outcome: HelloOutcome) => void,
  ) {
    this.#connection = connection;
    this.#encrypt = deps.encrypt;
    this.#key = deps.options.keys[0] ?? emptyBytes;
    this.#secrets = deps.secrets;
    this.#options = deps.options;
    this.#self = deps.self;
    this.#epochs = deps.epochs;
    this.#done = done;
    this.#expectedName = intent.expectedName;
    this.#hello = encodeHello('hello', { ...introduce(deps, intent.expectedName), ...intent });
  }

  start(): void {
    this.#sendRequest(this.#hello, (response) => this.#onChallenge(response));
  }

  /** Fails the handshake, for example because the connection closed or timed out. */
  fail(why: HelloRefusal): void {
    this.#finish({ kind: 'refused', why });
  }

  #onChallenge(response: Uint8Array): void {
    const decoded = decodeHello(response);
    const transcript = { hello: this.#hello, challenge: response };
    if (decoded?.kind === 'challenge') this.#checkChallenge(decoded.message, transcript);
    else this.fail('malformed');
  }

  #checkChallenge(message: HelloMessage, transcript: Transcript): void {
    const version = commonVersion(message, this.#options.wireVersions);
    if (!isCertifiedAs(this.#connection.link, message.name, this.#options)) {
      this.fail('wrong-certificate');
    } else if (isOtherCluster(message, this.#self, this.#options)) {
      this.fail('other-cluster');
    } else if (message.name === this.#self.name || (this.#expectedName !== '' && message.name !== this.#expectedName)) {
      this.fail('wrong-name');
    } else if (!message.dialerFirst || (isOldMember(message) && !this.#options.dialsOldMembers)) {
      this.fail('too-old');
    } else if (version === undefined) {
      this.fail('incompatible');
    } else if (this.#epochs !== undefined && message.lastEpoch > this.#self.epoch) {
      // Epochs come from the clock. The other node remembers a higher one for this node's name, so the clock was set
      // back. Fail this handshake, and adopt a higher epoch for the next dial. An impostor must not be able to cause
      // that, so the other node has to prove its key first.
      this.#prove('question', transcript, () => {
        this.#epochs?.learn(message.lastEpoch);
        this.fail('stale');
      });
    } else {
      this.#requestLink(message, toPeer(message, version, this.#options.capabilities), transcript);
    }
  }

  #requestLink(challenge: HelloMessage, peer: LinkPeer, transcript: Transcript): void {
    const request = (): void => this.#prove('proof', transcript, () => this.#finish({ kind: 'welcome', peer }));
    const encrypt = this.#key.length === 0 ? undefined : this.#encrypt;
    if (encrypt !== undefined && challenge.capabilities.includes(encryptionCapability)) {
      this.#prove('question', transcript, () => {
        this.#connection.encrypt(encrypt, deriveLinkKey(this.#secrets, this.#key, transcript));
        request();
      });
    } else if (encrypt === undefined || this.#options.allowsPlain(peer)) request();
    else this.fail('plain');
  }

  /**
   * Sends this side's proof, and calls `next` when both sides have proved their key. With the message kind `proof`, the
   * acceptor then makes the connection a link. With `question`, it only returns its own proof.
   */
  #prove(kind: 'proof' | 'question', transcript: Transcript, next: () => void): void {
    const proof = prove(this.#secrets, this.#key, 'dialer', transcript);
    this.#sendRequest(withProof(encodeProof(kind), proof), (welcome) => {
      if (this.#hasProof(welcome, transcript)) next();
      else this.fail('wrong-key');
    });
  }

  #hasProof(response: Uint8Array, transcript: Transcript): boolean {
    const proof = splitProof(response)?.proof ?? emptyBytes;
    return findProvedKey(this.#secrets, this.#options.keys, 'acceptor', { ...transcript, proof }) !== undefined;
  }

  #sendRequest(data: Uint8Array, next: (response: Uint8Array) => void): void {
    const request = { kind: 'rpc', interaction: 'response', metadata: emptyBytes, data, credit: 1 } as const;
    const onFail = (failure: StreamFault): void => {
      this.fail(failure.kind === 'link' ? this.#classifyEnd(failure.reason) : findRefusal(failure.data));
    };
    const sink = new ResponseSink(next, () => this.fail('malformed'), onFail);
    if (typeof this.#connection.link.openHandshakeStream(helloByte, request, sink) === 'string') this.fail('closed');
  }

  /**
   * Classifies a connection that ended during the handshake. A scalebus node sends an ERROR frame before it closes, but
   * resets the connection when it is full or stopping.
   */
  #classifyEnd(reason: LinkEndReason): HelloRefusal {
    const { end } = this.#connection.link;
    if (reason === 'silent' || reason === 'reset') return reason;
    if (end === undefined) return 'no-node';
    // `end` describes the ERROR frame that ended the connection. If this side sent it, the other side broke the
    // protocol. If the other side sent a code below `connectionError`, it rejected the SETUP frame. A scalebus node
    // does neither.
    return end.by === 'self' || end.code < connectionErrorCodes.connectionError ? 'no-node' : 'closed';
  }

  #finish(outcome: HelloOutcome): void {
    if (this.#isDone) return;
    this.#isDone = true;
    this.#done(outcome);
  }
}

/** Dependencies that both sides of the handshake share. */
export interface HelloDeps {
  readonly self: Introduction;
  readonly secrets: Secrets;
  readonly encrypt?: EncryptConnection | undefined;
  readonly options: LinkOptions;
  /** Known epochs. If undefined, as for guests, epochs are not compared. */
  readonly epochs?: EpochMemory;
}

/** The epochs that a node remembers for node names, including its own. */
export interface EpochMemory {
  /** The last known epoch of a node; 0 if it is unknown, or if there is a link to the node. */
  findLast(name: string): number;
  /** Learns an earlier epoch of this node's own name from an authenticated peer. */
  learn(epoch: number): void;
}

/** Builds this side's hello or challenge for the node `receiver`, with a new nonce. */
export function introduce(deps: HelloDeps, receiver: string): HelloMessage {
  const capabilities = [...deps.options.capabilities];
  if (deps.self.role === 'peer') capabilities.push(memberCapability);
  if (deps.encrypt !== undefined) capabilities.push(encryptionCapability);
  return {
    ...deps.self,
    purpose: 'link',
    wireMin: deps.options.wireVersions.min,
    wireMax: deps.options.wireVersions.max,
    capabilities,
    nonce: deps.secrets.randomBytes(nonceBytes),
    insists: false,
    expectedName: '',
    lastEpoch: deps.epochs?.findLast(receiver) ?? 0,
    dialerFirst: true,
  };
}

/** The highest wire version that both sides support; `undefined` when there is none. */
export function commonVersion(message: HelloMessage, ownVersions: WireVersions): number | undefined {
  const highest = Math.min(message.wireMax, ownVersions.max);
  return highest >= Math.max(message.wireMin, ownVersions.min) ? highest : undefined;
}

/**
 * True if two members belong to different clusters because one was restored from a backup. A restored cluster has the
 * node names and keys of the original, and differs only in its *label*, the name that keeps clusters apart. Gossip
 * already rejects other labels. But the voters of the Raft registry and the nodes of a fixed member list are dialed by
 * address without any gossip, so the handshake checks the label too.
 */
export function isOtherCluster(message: HelloMessage, self: Introduction, options: LinkOptions): boolean {
  const [theirs, ours] = [message, options].map(({ capabilities }) =>
    capabilities.find(
      (capability) =>
        capability.startsWith(labelCapability) && isRestoredLabel(capability.slice(labelCapability.length)),
    ),
  );
  return message.role === 'peer' && self.role === 'peer' && theirs !== ours;
}

/**
 * True if the certificate of the other side belongs to the node of this name. Without `checkCertificate`, any
 * certificate does.
 */
export function isCertifiedAs(link: RsocketLink, name: string, options: LinkOptions): boolean {
  const { checkCertificate } = options;
  const { certificate } = link.connection;
  if (checkCertificate === undefined) return true;
  return certificate !== undefined && checkCertificate(certificate, name, link.isDialer ? 'dialed' : 'accepted');
}

/**
 * Describes the other side from its handshake message. Its capabilities are those that both sides support, plus those
 * with `traitPrefix`, which only describe the other node and need no support here.
 */
export function toPeer(message: HelloMessage, version: number, ownCapabilities: readonly string[]): LinkPeer {
  return {
    name: message.name,
    epoch: message.epoch,
    role: message.role,
    address: message.address,
    wireVersion: version,
    capabilities: new Set(
      message.capabilities.filter(
        (capability) => ownCapabilities.includes(capability) || capability.startsWith(traitPrefix),
      ),
    ),
  };
}

class ResponseSink implements StreamSink {
  readonly onFail: (failure: StreamFault) => void;
  readonly #next: (response: Uint8Array) => void;
  readonly #onEmpty: () => void;
  #response: Uint8Array | undefined;

  constructor(next: (response: Uint8Array) => void, onEmpty: () => void, onFail: (failure: StreamFault) => void) {
    this.#next = next;
    this.#onEmpty = onEmpty;
    this.onFail = onFail;
  }

  onNext(payload: PayloadView): void {
    this.#response = payload.data().slice();
  }

  onComplete(): void {
    if (this.#response === undefined) this.#onEmpty();
    else this.#next(this.#response);
  }

  onCredit(): void {
    // A requester sends nothing after its request.
  }

  onCancel(): void {
    // A responder does not cancel a request-response.
  }
}

function findRefusal(data: Uint8Array): HelloRefusal {
  const text = bytesToText(data);
  return refusals.find((refusal) => refusal === text) ?? 'closed';
}

/** Refusals that an acceptor sends. */
const refusals: readonly HelloRefusal[] = [
  'wrong-key',
  'held-back',
  'unauthorized',
  'incompatible',
  'other-cluster',
  'duplicate',
  'stale',
  'name-taken',
  'wrong-name',
  'full',
  'leaving',
  'malformed',
  'closed',
];
