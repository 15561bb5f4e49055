import { ClusterError } from '../../../core/errors.js';
import { findJsonHeapBytes } from '../../../core/json-size.js';
import type { Unlisten } from '../../../core/listeners.js';
import type { PayloadView } from '../../../core/payload-view.js';
import type { Codec } from '../../../io/codec/api.js';
import { jsonCodec } from '../../../io/codec/json-codec.js';
import { MsgpackScanner, plainMode } from '../../../io/codec/msgpack-scan.js';
import type { Access } from '../../access/api.js';
import { heapCosts } from '../../access/machine/quotas.js';
import type { Principal } from '../../access/principal.js';
import { withoutSystemHeaders } from '../../access/system-names.js';
import { throwRefusal, type Usage } from '../../access/usage.js';

/** A value is decoded in one step, so it has the limit of a body of the HTTP API. */
const valueBytesMax = 1_048_576;
/** What the parts of such a value may take. Readings of that size take half of it. */
const valueHeapBytesMax = 16_777_216;
/** What an open call costs besides its values. */
const callBytes = 2048;

const scanner = new MsgpackScanner();

/** The RSocket clients of other libraries that act as accounts. Their principals decide, as at every way in. */
export class ForeignAccounts {
  readonly #access: Pick<Access, 'principalOf'>;
  readonly #usage: Usage;

  constructor(access: Pick<Access, 'principalOf'>, usage: Usage) {
    this.#access = access;
    this.#usage = usage;
  }

  /** Counts a connection until the returned function is called, and calls `end` when its account changes. Throws `unauthorized` or `overloaded`. */
  connect(account: string, end: () => void): Unlisten {
    const principal = this.#access.principalOf(account);
    if (!principal.hasAny('call')) throw new ClusterError('unauthorized', `account ${account} may call no service`);
    throwRefusal(this.#usage.findRefusal(principal, 'connections'));
    const holding = this.#usage.open(principal);
    holding.add('connections', 1, heapCosts.connection);
    const unlisten = principal.revoked.listen(end);
    return () => {
      unlisten();
      holding.close();
    };
  }

  /** Throws `unauthorized` or `overloaded`. The call MUST be ended. */
  openCall(account: string, service: string): AccountCall {
    const principal = this.#access.principalOf(account);
    principal.require('call', service);
    return new AccountCall(principal, this.#usage);
  }
}

/** What one call of such a client counts against its quotas and the heap. */
export class AccountCall {
  readonly #principal: Principal;
  readonly #usage: Usage;
  readonly #releaseCall: () => void;
  /** For the values that the handler has not taken, the oldest first. That of a call without a channel counts until its end. */
  readonly #releases: (() => void)[] = [];
  #hasFirstCredit = false;
  #isEnded = false;

  constructor(principal: Principal, usage: Usage) {
    this.#principal = principal;
    this.#usage = usage;
    this.#releaseCall = usage.openRequest(principal, callBytes);
  }

  /** The headers that the handler gets. */
  toHeaders(given: Readonly<Record<string, string>> = {}): Readonly<Record<string, string>> {
    return { ...withoutSystemHeaders(given, 'client'), 'scalebus-user': this.#principal.name };
  }

  /** Counts a value before it is decoded. Throws `too-large` or `overloaded`. */
  take(payload: PayloadView, codec: Codec): void {
    throwRefusal(this.#usage.takeMessage(this.#principal, payload.dataLength));
    const heapBytes = weigh(payload.data(), codec);
    if (!this.#isEnded) this.#releases.push(this.#usage.openRequest(this.#principal, heapBytes));
  }

  /** The client may send more items. After the first time, that says how many the handler has taken. */
  onRequested(count: number): void {
    if (this.#hasFirstCredit) for (const release of this.#releases.splice(0, count)) release();
    this.#hasFirstCredit = true;
  }

  /** Idempotent. */
  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#releaseCall();
    for (const release of this.#releases.splice(0)) release();
  }
}

/** Bytes that are not decoded count with their length. */
function weigh(bytes: Uint8Array, { name }: Codec): number {
  const { length } = bytes;
  if (name === 'application/octet-stream') return length;
  if (length <= valueBytesMax) {
    const range = { bytes, start: 0, end: length };
    const parts =
      name === jsonCodec.name ? findJsonHeapBytes(bytes) : scanner.weigh(range, plainMode, valueHeapBytesMax);
    // The codec says what is wrong with malformed bytes.
    if (typeof parts === 'string') return length;
    if (parts <= valueHeapBytesMax) return parts + length;
  }
  const text = `a value may have ${valueBytesMax} bytes, and its parts may take ${valueHeapBytesMax} of memory; send it in parts`;
  throw new ClusterError('too-large', text, { ran: false });
}
