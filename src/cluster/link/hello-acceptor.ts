import { ignoringSink } from './machine/ignoring-sink.js';
import { isNodeName } from '../../core/ids.js';
import { emptyBytes } from '../../core/bytes.js';
import { textToBytes } from '../../core/text.js';
import { type IncomingStream, type LinkPeer, type Stream, type StreamSink, streamErrorCodes } from './api.js';
import { commonVersion, type HelloDeps, type HelloRefusal, introduce, toPeer } from './hello-dialer.js';
import {
  decodeHello,
  encodeHello,
  encodeWelcome,
  type HelloMessage,
  isProof,
  prove,
  splitProof,
  type Transcript,
  withProof,
} from './hello-message.js';

/** A hello whose proof is valid. The owner answers it once, now or later. */
export interface ProvedHello {
  readonly message: HelloMessage;
  readonly peer: LinkPeer;
  /** Accepts the hello. The owner MUST call `bringUp` right after it, before anything else is sent. */
  welcome(): void;
  refuse(why: HelloRefusal): void;
}

/** The acceptor's side of hello, for one connection. */
export class HelloAcceptor {
  readonly #deps: HelloDeps;
  readonly #onProved: (hello: ProvedHello) => void;
  #state: 'waiting' | 'challenged' | 'proved' = 'waiting';
  #said: Transcript = { hello: emptyBytes, challenge: emptyBytes };
  #message: HelloMessage | undefined;
  /** The keys that the other side may have: its account's, or the cluster's. */
  #keys: readonly Uint8Array[] = [];
  #account: string | undefined;

  constructor(deps: HelloDeps, onProved: (hello: ProvedHello) => void) {
    this.#deps = deps;
    this.#onProved = onProved;
  }

  /** Handles a stream of kind hello. */
  onRequest(incoming: IncomingStream): StreamSink {
    const { stream } = incoming;
    const bytes = incoming.payload.data().slice();
    const decoded = decodeHello(bytes);
    if (decoded?.kind === 'hello' && this.#state === 'waiting') this.#onHello(stream, bytes, decoded.message);
    else if (decoded?.kind === 'proof' && this.#state === 'challenged') this.#onProof(stream, bytes);
    else refuseHello(stream, 'malformed');
    return ignoringSink;
  }

  #onHello(stream: Stream, bytes: Uint8Array, message: HelloMessage): void {
    const { self, secrets, options } = this.#deps;
    if (commonVersion(message, options.wireVersions) === undefined) {
      refuseHello(stream, 'incompatible');
      return;
    }
    if (message.wanted !== '' && message.wanted !== self.name) {
      refuseHello(stream, 'wrong-name');
      return;
    }
    this.#state = 'challenged';
    this.#message = message;
    this.#said = { hello: bytes, challenge: encodeHello('challenge', introduce(this.#deps, message.name)) };
    const accountKey = message.role === 'guest' ? options.accountKey?.(message.name) : undefined;
    this.#account = accountKey === undefined ? undefined : message.name;
    this.#keys = accountKey === undefined ? options.keys : [accountKey];
    const proof = prove(secrets, this.#keys[0] ?? emptyBytes, 'acceptor', this.#said);
    stream.nextAndComplete(emptyBytes, withProof(this.#said.challenge, proof));
  }

  #onProof(stream: Stream, bytes: Uint8Array): void {
    const { secrets, options } = this.#deps;
    const proof = splitProof(bytes)?.proof ?? emptyBytes;
    const message = this.#message;
    if (message === undefined || !isProof(secrets, this.#keys, 'dialer', { ...this.#said, proof })) {
      refuseHello(stream, 'unauthorized');
      return;
    }
    this.#state = 'proved';
    const peer = toPeer(message, commonVersion(message, options.wireVersions) ?? 0, options.capabilities);
    this.#onProved({
      message,
      peer: this.#account === undefined ? peer : { ...peer, name: nameAccountLink(message), account: this.#account },
      welcome: () => stream.nextAndComplete(emptyBytes, encodeWelcome()),
      refuse: (why) => refuseHello(stream, why),
    });
  }
}

function refuseHello(stream: Stream, why: HelloRefusal): void {
  stream.fail(streamErrorCodes.rejected, textToBytes(why));
}

/** With the name of a node behind it, this capability lets several nodes use one account. Each replaces only its own earlier link. */
export const accountNodeCapability = 'node:';

function nameAccountLink({ name, capabilities }: HelloMessage): string {
  const node = capabilities.find((one) => one.startsWith(accountNodeCapability))?.slice(accountNodeCapability.length);
  return node === undefined || node === name || !isNodeName(node) ? name : `${name}/${node}`;
}
