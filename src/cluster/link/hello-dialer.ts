import { emptyBytes } from '../../base/bytes.js';
import type { WireVersions } from '../../base/limits.js';
import type { PayloadView } from '../../base/payload-view.js';
import { bytesToText } from '../../base/text.js';

import { labelCapability, type LinkEnd, type LinkPeer, type StreamFault, type StreamSink, traitMark } from './api.js';
import type { Secrets } from '../../base/secrets.js';
import { connectionErrorCodes } from './machine/frame.js';
import {
  decodeHello,
  encodeHello,
  encodeProof,
  type HelloMessage,
  findProvedKey,
  nonceBytes,
  prove,
  splitProof,
  type Transcript,
  withProof,
} from './hello-message.js';
import type { LinkOptions } from './link-options.js';
import type { RsocketLink } from './rsocket-link.js';
import { helloByte } from './stream-kinds.js';
import { isRestoredLabel } from '../../base/restored-label.js';

/** How this node introduces itself. */
export interface Introduction {
  readonly name: string;
  readonly epoch: number;
  readonly role: 'peer' | 'guest';
  readonly address: string;
}

/** What a dialed connection is for. */
export interface HelloIntent {
  readonly purpose: 'link' | 'exchange';
  readonly insists: boolean;
  /** The name that the other node must have; empty accepts any. */
  readonly wanted: string;
}

/** Why a hello failed: the acceptor refused it for this reason, or this side found it. */
export type HelloRefusal =
  /** One side found that the other has another key. */
  | 'wrong-key'
  /** Too many wrong keys have come from this address. */
  | 'held-back'
  /** This side found a certificate that does not contain the other's name. */
  | 'wrong-certificate'
  /** The other side refuses the key or the certificate of this one. */
  | 'unauthorized'
  | 'incompatible'
  /** One side is a restored copy, and the other does not belong to it. */
  | 'other-cluster'
  | 'duplicate'
  | 'stale'
  | 'name-taken'
  | 'wrong-name'
  | 'full'
  | 'leaving'
  | 'malformed'
  /** This side found that the other is no scalebus node. */
  | 'no-node'
  /** The other side accepted the connection, but did not answer in time. */
  | 'silent'
  /** The other side reset the connection: it is no scalebus node, or one that is full or stopping. */
  | 'reset'
  | 'closed';

/** How a hello ended. */
export type HelloOutcome =
  | { readonly kind: 'welcome'; readonly peer: LinkPeer }
  | { readonly kind: 'refused'; readonly why: HelloRefusal };

/** The dialer's side of hello. `done` is called once. The caller limits the time, and closes the link after a refusal. */
export class HelloDialer {
  readonly #link: RsocketLink;
  readonly #secrets: Secrets;
  readonly #options: LinkOptions;
  readonly #done: (outcome: HelloOutcome) => void;
  readonly #wanted: string;
  readonly #hello: Uint8Array;
  readonly #self: Introduction;
  readonly #epochs: EpochMemory | undefined;
  #isDone = false;

  constructor(deps: HelloDeps, intent: HelloIntent, link: RsocketLink, done: (outcome: HelloOutcome) => void) {
    this.#link = link;
    this.#secrets = deps.secrets;
    this.#options = deps.options;
    this.#self = deps.self;
    this.#epochs = deps.epochs;
    this.#done = done;
    this.#wanted = intent.wanted;
    this.#hello = encodeHello('hello', { ...introduce(deps, intent.wanted), ...intent });
  }

  start(): void {
    this.#ask(this.#hello, (answer) => this.#onChallenge(answer));
  }

  /** Ends hello: the connection closed, or the time is over. */
  fail(why: HelloRefusal): void {
    this.#settle({ kind: 'refused', why });
  }

  #onChallenge(answer: Uint8Array): void {
    const decoded = decodeHello(answer);
    const challenge = decoded?.message.dialerFirst === true ? answer : splitProof(answer)?.body;
    if (challenge === undefined || decoded?.kind !== 'challenge') {
      this.fail('malformed');
      return;
    }
    const said = { hello: this.#hello, challenge };
    const { message } = decoded;
    if (message.dialerFirst || this.#hasProof(answer, said)) this.#judge(message, said);
    else this.fail('wrong-key');
  }

  #judge(message: HelloMessage, said: Transcript): void {
    const version = commonVersion(message, this.#options.wireVersions);
    if (!isCertifiedAs(this.#link, message.name, this.#options)) {
      this.fail('wrong-certificate');
    } else if (isOtherCluster(message, this.#self, this.#options)) {
      this.fail('other-cluster');
    } else if (message.name === this.#self.name || (this.#wanted !== '' && message.name !== this.#wanted)) {
      this.fail('wrong-name');
    } else if (version === undefined) {
      this.fail('incompatible');
    } else if (this.#epochs !== undefined && message.lastEpoch > this.#self.epoch) {
      // The clock of this node was set back. The next dial says hello with a higher epoch, which only a proved node may set.
      const learn = (): void => {
        this.#epochs?.learn(message.lastEpoch);
        this.fail('stale');
      };
      if (message.dialerFirst) this.#prove('question', message, said, learn);
      else learn();
    } else {
      const peer = toPeer(message, version, this.#options.capabilities);
      this.#prove('proof', message, said, () => this.#settle({ kind: 'welcome', peer }));
    }
  }

  /** Calls `next` when both sides have proved their key. */
  #prove(kind: 'proof' | 'question', { dialerFirst }: HelloMessage, said: Transcript, next: () => void): void {
    const proof = prove(this.#secrets, this.#options.keys[0] ?? emptyBytes, 'dialer', said);
    this.#ask(withProof(encodeProof(kind), proof), (welcome) => {
      if (dialerFirst && !this.#hasProof(welcome, said)) this.fail('wrong-key');
      else next();
    });
  }

  #hasProof(answer: Uint8Array, said: Transcript): boolean {
    const proof = splitProof(answer)?.proof ?? emptyBytes;
    return findProvedKey(this.#secrets, this.#options.keys, 'acceptor', { ...said, proof }) !== undefined;
  }

  #ask(data: Uint8Array, next: (answer: Uint8Array) => void): void {
    const request = { kind: 'rpc', interaction: 'response', metadata: emptyBytes, data, credit: 1 } as const;
    const onFail = (fault: StreamFault): void => {
      this.fail(fault.kind === 'link' ? this.#explainEnd(fault.reason) : findRefusal(fault.data));
    };
    const sink = new AnswerSink(next, () => this.fail('malformed'), onFail);
    if (typeof this.#link.openEarly(helloByte, request, sink) === 'string') this.fail('closed');
  }

  /** A scalebus node sends an ERROR frame before it closes, but resets the connection when it is full or stopping. */
  #explainEnd(reason: LinkEnd): HelloRefusal {
    const { end } = this.#link;
    if (reason === 'silent' || reason === 'reset') return reason;
    if (end === undefined) return 'no-node';
    return end.by === 'self' || end.code < connectionErrorCodes.connectionError ? 'no-node' : 'closed';
  }

  #settle(outcome: HelloOutcome): void {
    if (this.#isDone) return;
    this.#isDone = true;
    this.#done(outcome);
  }
}

/** What both sides of hello need. */
export interface HelloDeps {
  readonly self: Introduction;
  readonly secrets: Secrets;
  readonly options: LinkOptions;
  /** Without it, as for guests, epochs are not compared. */
  readonly epochs?: EpochMemory;
}

/** What a node knows about the epochs of names, its own included. */
export interface EpochMemory {
  /** The epoch of a node's last life; 0 if it is unknown, or if there is a link to the node. */
  findLast(name: string): number;
  /** Takes an epoch of this node's own name, as an authenticated peer knows it. */
  learn(epoch: number): void;
}

/** Returns what this side says about itself to the node `receiver`, with a new nonce. */
export function introduce(deps: HelloDeps, receiver: string): HelloMessage {
  return {
    ...deps.self,
    purpose: 'link',
    wireMin: deps.options.wireVersions.min,
    wireMax: deps.options.wireVersions.max,
    capabilities: deps.options.capabilities,
    nonce: deps.secrets.randomBytes(nonceBytes),
    insists: false,
    wanted: '',
    lastEpoch: deps.epochs?.findLast(receiver) ?? 0,
    dialerFirst: true,
  };
}

/** The highest wire version that both sides support; `undefined` when there is none. */
export function commonVersion(message: HelloMessage, own: WireVersions): number | undefined {
  const highest = Math.min(message.wireMax, own.max);
  return highest >= Math.max(message.wireMin, own.min) ? highest : undefined;
}

/** A restored copy has the names and keys of its original. Its label keeps gossip apart, but voters and fixed lists dial by address. */
export function isOtherCluster(message: HelloMessage, self: Introduction, options: LinkOptions): boolean {
  const [theirs, ours] = [message, options].map(({ capabilities }) =>
    capabilities.find((one) => one.startsWith(labelCapability) && isRestoredLabel(one.slice(labelCapability.length))),
  );
  return message.role === 'peer' && self.role === 'peer' && theirs !== ours;
}

/** Says whether the certificate of the other side belongs to the node of this name. Without `checkCertificate` any certificate does. */
export function isCertifiedAs(link: RsocketLink, name: string, options: LinkOptions): boolean {
  const { checkCertificate } = options;
  const { certificate } = link.connection;
  if (checkCertificate === undefined) return true;
  return certificate !== undefined && checkCertificate(certificate, name, link.isDialer ? 'dialed' : 'accepted');
}

/** Describes the other side by its message. */
export function toPeer(message: HelloMessage, version: number, ours: readonly string[]): LinkPeer {
  return {
    name: message.name,
    epoch: message.epoch,
    role: message.role,
    address: message.address,
    wireVersion: version,
    capabilities: new Set(message.capabilities.filter((one) => ours.includes(one) || one.startsWith(traitMark))),
  };
}

class AnswerSink implements StreamSink {
  readonly onFail: (fault: StreamFault) => void;
  readonly #next: (answer: Uint8Array) => void;
  readonly #onEmpty: () => void;
  #answer: Uint8Array | undefined;

  constructor(next: (answer: Uint8Array) => void, onEmpty: () => void, onFail: (fault: StreamFault) => void) {
    this.#next = next;
    this.#onEmpty = onEmpty;
    this.onFail = onFail;
  }

  onNext(payload: PayloadView): void {
    this.#answer = payload.data().slice();
  }

  onComplete(): void {
    if (this.#answer === undefined) this.#onEmpty();
    else this.#next(this.#answer);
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
  return refusals.find((known) => known === text) ?? 'closed';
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
