import { ClusterError } from '../../../base/errors.js';
import { toObjectBytes } from '../../../base/heap-bytes.js';
import { findJsonHeapBytes } from '../../../base/json-size.js';
import type { Unlisten } from '../../../base/listeners.js';
import type { PayloadView } from '../../../base/payload-view.js';
import type { Codec } from '../../../io/codec/api.js';
import { jsonCodec } from '../../../io/codec/json-codec.js';
import { MsgpackScanner, plainMode } from '../../../io/codec/msgpack-scan.js';
import type { Access } from '../../access/api.js';
import { heapCosts } from '../../access/machine/quotas.js';
import type { Principal } from '../../access/principal.js';
import { withoutSystemHeaders } from '../../access/system-names.js';
import { throwRefusal, type Usage } from '../../access/usage.js';
import type { CallHead } from '../call-metadata.js';
import { CreditedQueue } from '../credited-queue.js';
import type { ServerInterceptor } from '../service-types.js';
import type { ServingContext } from './served-call.js';

/** A value is decoded in one step, so it has the limit of a body of the HTTP API. */
const valueBytesMax = 1_048_576;
/** What the parts of such a value may take. Readings of that size take half of it. */
const valueHeapBytesMax = 16_777_216;
/** What an open call costs besides its headers and values. */
const callBytes = 4096;
/** The items that wait in a channel are counted in amounts of at least this size, because counting takes longer than a small event. */
const stepBytes = 4096;

const scanner = new MsgpackScanner();

/** The accounts that call over links: edges, and RSocket clients of other libraries. Their principals decide, as at every way in. */
export class LinkAccounts {
  readonly #access: Pick<Access, 'principalOf'>;
  readonly #usage: Usage;
  readonly #callCounts = new Map<string, number>();

  constructor(access: Pick<Access, 'principalOf'>, usage: Usage) {
    this.#access = access;
    this.#usage = usage;
  }

  /** Counts the connection of an RSocket client until the returned function is called, and calls `end` when its account changes or the heap is full. Throws `unauthorized` or `overloaded`. */
  connect(account: string, end: (why?: string) => void): Unlisten {
    const principal = this.#access.principalOf(account);
    if (!principal.hasAny('call')) throw new ClusterError('unauthorized', `account ${account} may call no service`);
    throwRefusal(this.#usage.findRefusal(principal, 'connections'));
    const holding = this.#usage.open(principal);
    holding.add('connections', 1, heapCosts.connection);
    holding.allowClosing(end);
    const unlisten = principal.revoked.listen(() => end());
    return () => {
      unlisten();
      holding.close();
    };
  }

  /** Throws `unauthorized` unless an RSocket client of the account may call the service. */
  require(account: string, service: string): void {
    this.#access.principalOf(account).require('call', service);
  }

  /** Says whether the permission `call` of the account has `*`. */
  mayCallAll(account: string): boolean {
    return this.#access.principalOf(account).allows('call', '*');
  }

  /** Counts a call, which MUST be ended. Throws `overloaded`. */
  openCall(account: string, callsMax: number, headers: CallHead['headers'] = {}): AccountCall {
    const count = this.#callCounts.get(account) ?? 0;
    if (count >= callsMax) throw new ClusterError('overloaded', `account ${account} has ${count} open calls already`);
    const principal = this.#access.principalOf(account);
    const release = this.#usage.openRequest(principal, callBytes + toObjectBytes(headers));
    this.#callCounts.set(account, count + 1);
    return new AccountCall(principal, this.#usage, () => {
      release();
      const left = (this.#callCounts.get(account) ?? 1) - 1;
      if (left > 0) this.#callCounts.set(account, left);
      else this.#callCounts.delete(account);
    });
  }
}

/** What one call of an account counts against its quotas and the heap. */
export class AccountCall {
  readonly #principal: Principal;
  readonly #usage: Usage;
  readonly #onEnd: () => void;
  /** One for each value that the handler has not taken, the oldest first. The input of a call without a channel counts until the end. */
  readonly #releases: ((() => void) | undefined)[] = [];
  /** Of the newest values, which no release covers yet. */
  #uncountedBytes = 0;
  /** Values that the handler has taken before they were held. */
  #takenEarly = 0;
  #isEnded = false;
  /** The method takes bytes of any length. A client can ask for the codec of bytes at every method, so that codec does not tell. */
  isRaw = false;

  constructor(principal: Principal, usage: Usage, onEnd: () => void) {
    this.#principal = principal;
    this.#usage = usage;
    this.#onEnd = onEnd;
  }

  /** The headers that the handler of an RSocket client gets. */
  toHeaders(given: Readonly<Record<string, string>> = {}): Readonly<Record<string, string>> {
    return { ...withoutSystemHeaders(given, 'client'), 'scalebus-user': this.#principal.name };
  }

  /** Checks a value of an RSocket client before it is decoded. Throws `too-large` or `overloaded`. */
  check(payload: PayloadView, codec: Codec): void {
    throwRefusal(this.#usage.takeMessage(this.#principal, payload.dataLength));
    if (!this.isRaw) checkWeight(payload.data(), codec);
  }

  /** Counts a value until the handler has taken it. Call it after a channel has got the value, so that only one that waits can fail. Throws `overloaded`. */
  hold(value: unknown): void {
    if (this.#isEnded) return;
    if (this.#takenEarly > 0) {
      this.#takenEarly -= 1;
      return;
    }
    const bytes = this.#uncountedBytes + toObjectBytes(value);
    this.#releases.push(bytes < stepBytes ? undefined : this.#usage.openRequest(this.#principal, bytes));
    this.#uncountedBytes = bytes < stepBytes ? bytes : 0;
  }

  /** The context for this call. Its first interceptor gets the queue of a channel, and so learns when the handler takes a value. */
  toContext(shared: ServingContext): ServingContext {
    const watch: ServerInterceptor = (input, _call, next) => {
      if (input instanceof CreditedQueue) input.onTaken = () => this.#onTaken();
      return next(input);
    };
    return { ...shared, interceptors: [watch, ...shared.interceptors] };
  }

  #onTaken(): void {
    if (this.#releases.length === 0) this.#takenEarly += 1;
    else this.#releases.shift()?.();
    if (this.#releases.length === 0) this.#uncountedBytes = 0;
  }

  /** Idempotent. */
  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#onEnd();
    for (const release of this.#releases.splice(0)) release?.();
  }
}

function checkWeight(bytes: Uint8Array, { name }: Codec): void {
  const { length } = bytes;
  if (length <= valueBytesMax) {
    if (name === 'application/octet-stream') return;
    const range = { bytes, start: 0, end: length };
    const parts =
      name === jsonCodec.name ? findJsonHeapBytes(bytes) : scanner.weigh(range, plainMode, valueHeapBytesMax);
    // The codec says what is wrong with malformed bytes.
    if (typeof parts === 'string' || parts <= valueHeapBytesMax) return;
  }
  const text = `a value may have ${valueBytesMax} bytes, and its parts may take ${valueHeapBytesMax} of memory; send it in parts`;
  throw new ClusterError('too-large', text, { ran: false });
}
