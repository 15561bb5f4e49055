import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { MonotonicMs } from '../../../base/clock.ts';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { hashText } from '../../../base/hash.ts';
import { textToBytes } from '../../../base/text.ts';
import type { Cipher, Secrets } from '../../../base/secrets.ts';
import { RateLimit } from '../../../base/time/rate-limit.ts';
import type { KeyRing } from './gossip-keys.ts';
import { ReplayWindow } from './replay-window.ts';

/**
 * Encrypts and authenticates (seals) gossip datagrams under the cluster's shared keys, and rejects replayed ones:
 *
 *     mark 0x80: u8 | label hash: u32 | key hint: u8 | session: 7 bytes | number: u32 | sealed datagram
 *
 * The label is the name that keeps clusters apart, and the hint narrows down which cluster key was used. Header and
 * label are associated data of the cipher. A session is a random number that its sender chose; its key is HMAC-SHA-256
 * of a cluster key over label and session. Each session may therefore encrypt 2^32 datagrams under random nonces (NIST
 * SP 800-38D, section 8.3), instead of all nodes together. The sender starts a new session when they are used up or
 * when the key ring changes. Numbers grow by one, and a sliding window over them rejects replays.
 *
 * A forged datagram costs at most one decryption per key with that hint, because label and window are checked first.
 * New sessions are tried at a limited rate, so a flood of them cannot lock out known senders.
 */
export class DatagramSeal {
  /** Bytes that `seal` adds. */
  readonly overheadBytes: number;
  readonly #deps: DatagramSealDeps;
  readonly #options: DatagramSealOptions;
  readonly #labelHash: number;
  readonly #labelBytes: Uint8Array;
  readonly #sessions: BoundedMap<number, Session>;
  readonly #head = new ByteWriter(64);
  readonly #associatedData = new ByteWriter(64);
  #ringVersion = -1;
  /** The hint of each key of the ring, in the same order. */
  #hints: readonly number[] = [];
  /** The session with which this node currently encrypts. */
  #sendSession: { readonly id: number; readonly key: Uint8Array; readonly hint: number } | undefined;
  /** Datagrams encrypted in the current session, which is also the number of the next one. */
  #sealedCount = 0;
  readonly #newSessionLimit = new RateLimit(newSessionsPerSecond);

  constructor(deps: DatagramSealDeps, options: DatagramSealOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#sessions = new BoundedMap(options.sessionsMax);
    this.#labelHash = hashText(options.label);
    this.#labelBytes = textToBytes(options.label);
    this.overheadBytes = headBytes + deps.cipher.overheadBytes;
  }

  /** The cluster keys, for rotating them. */
  get ring(): KeyRing {
    return this.#deps.ring;
  }

  /** Encrypts a datagram. */
  seal(plain: Uint8Array): Uint8Array {
    this.#syncWithRing();
    const session =
      this.#sealedCount >= this.#options.sealsMax || this.#sendSession === undefined
        ? this.#beginSession()
        : this.#sendSession;
    const head = this.#head;
    head.reset();
    head.u8(sealedMark);
    head.u32(this.#labelHash);
    head.u8(session.hint);
    writeSession(head, session.id);
    head.u32(this.#sealedCount);
    this.#sealedCount += 1;
    const sealed = this.#deps.cipher.seal(session.key, plain, this.#buildAssociatedData(head.view()));
    head.bytes(sealed);
    return head.view();
  }

  /** Returns the decrypted datagram, or why it is dropped. */
  open(now: MonotonicMs, bytes: Uint8Array): Uint8Array | DatagramDropReason {
    if (bytes.length < this.overheadBytes) return bytes[0] === sealedMark ? 'malformed' : 'plain';
    const reader = new ByteReader(bytes);
    const mark = reader.u8();
    if (reader.u32() !== this.#labelHash) return 'label';
    if (mark !== sealedMark) return 'plain';
    this.#syncWithRing();
    const hint = reader.u8();
    const id = readSession(reader);
    const number = reader.u32();
    const session = this.#sessions.get(id);
    if (session !== undefined) return this.#openWith(session, number, bytes) ?? 'unauthentic';
    return this.#openNewSession(now, { id, hint, number }, bytes);
  }

  #openNewSession(now: MonotonicMs, head: SealedHead, bytes: Uint8Array): Uint8Array | DatagramDropReason {
    const { ring } = this.#deps;
    const keys = ring.keys.filter((_, index) => this.#hints[index] === head.hint);
    if (keys.length === 0) return 'unauthentic';
    if (!this.#newSessionLimit.take(now)) return 'busy';
    for (const key of keys) {
      const session = { ringKey: key, key: this.#sessionKey(key, head.id), window: new ReplayWindow() };
      const plain = this.#openWith(session, head.number, bytes);
      if (plain === undefined) continue;
      this.#sessions.set(head.id, session);
      return plain;
    }
    return 'unauthentic';
  }

  /** Decrypts a datagram of a session. Returns `undefined` if it is not authentic. */
  #openWith(session: Session, number: number, bytes: Uint8Array): Uint8Array | 'replay' | undefined {
    if (!session.window.isFresh(number)) return 'replay';
    const associated = this.#buildAssociatedData(bytes.subarray(0, headBytes));
    const plain = this.#deps.cipher.open(session.key, bytes.subarray(headBytes), associated);
    if (plain !== undefined) session.window.accept(number);
    return plain;
  }

  /**
   * After a change of the key ring, forgets the sessions whose key was removed, and makes the next `seal` start a new
   * session.
   */
  #syncWithRing(): void {
    const { ring } = this.#deps;
    if (ring.version === this.#ringVersion) return;
    this.#ringVersion = ring.version;
    this.#hints = ring.keys.map((key) => this.#hintOf(key));
    this.#sendSession = undefined;
    for (const [id, session] of this.#sessions) {
      if (!ring.keys.includes(session.ringKey)) this.#sessions.delete(id);
    }
  }

  #beginSession(): { readonly id: number; readonly key: Uint8Array; readonly hint: number } {
    const { secrets, ring } = this.#deps;
    const id = readSession(new ByteReader(secrets.randomBytes(sessionBytes)));
    this.#sealedCount = 0;
    this.#sendSession = { id, key: this.#sessionKey(ring.first, id), hint: this.#hintOf(ring.first) };
    return this.#sendSession;
  }

  #sessionKey(key: Uint8Array, id: number): Uint8Array {
    const writer = new ByteWriter(96);
    writer.text('scalebus gossip session');
    writer.text(this.#options.label);
    writeSession(writer, id);
    return this.#deps.secrets.hmac(key, writer.view());
  }

  /** One byte that distinguishes the cluster keys in most cases and reveals nothing about them. */
  #hintOf(key: Uint8Array): number {
    return this.#deps.secrets.hmac(key, textToBytes('scalebus gossip hint'))[0] ?? 0;
  }

  #buildAssociatedData(head: Uint8Array): Uint8Array {
    this.#associatedData.reset();
    this.#associatedData.bytes(head);
    this.#associatedData.bytes(this.#labelBytes);
    return this.#associatedData.view();
  }
}

export interface DatagramSealDeps {
  readonly cipher: Cipher;
  readonly secrets: Secrets;
  readonly ring: KeyRing;
}

export interface DatagramSealOptions {
  readonly label: string;
  /** Maximum remembered sessions of other nodes. The oldest is forgotten first and then treated as new. */
  readonly sessionsMax: number;
  /** Datagrams that one session encrypts before the next begins. At most 2^32. */
  readonly sealsMax: number;
}

/**
 * Why a datagram was not decrypted. `label`: it belongs to another cluster. `plain`: it is not encrypted. `busy`: too
 * many new sessions were tried recently.
 */
export type DatagramDropReason = 'label' | 'plain' | 'malformed' | 'unauthentic' | 'replay' | 'busy';

/** First byte of an encrypted datagram. Wire versions are lower. */
export const sealedMark = 0x80;

interface Session {
  readonly ringKey: Uint8Array;
  readonly key: Uint8Array;
  readonly window: ReplayWindow;
}

interface SealedHead {
  readonly id: number;
  readonly hint: number;
  readonly number: number;
}

const sessionBytes = 7;
const headBytes = 1 + 4 + 1 + sessionBytes + 4;
/** New sessions that are tried per second: far more than any mass start needs, at 1 % of a CPU core. */
const newSessionsPerSecond = 1000;

/** Reads a session id, truncated to 53 bits so that it fits a JavaScript number. */
function readSession(reader: ByteReader): number {
  return (reader.u24() & 0x1f_ffff) * 0x1_0000_0000 + reader.u32();
}

function writeSession(writer: ByteWriter, id: number): void {
  writer.u24(Math.floor(id / 0x1_0000_0000));
  writer.u32(id >>> 0);
}
