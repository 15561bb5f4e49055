import { ClusterError } from '../../../base/errors.ts';
import { toObjectBytes } from '../../../base/heap-bytes.ts';
import { findJsonHeapBytes } from '../../../base/json-size.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import type { Codec } from '../../../io/codec/api.ts';
import { jsonCodec } from '../../../io/codec/json-codec.ts';
import { MsgpackScanner, plainMode } from '../../../io/codec/msgpack-scan.ts';
import type { Access } from '../../access/api.ts';
import { heapCosts } from '../../access/machine/quotas.ts';
import type { Principal } from '../../access/principal.ts';
import { withoutSystemHeaders } from '../../access/system-names.ts';
import { throwRefusal, type Usage } from '../../access/usage.ts';
import type { CallHead } from '../call-metadata.ts';
import { CreditedQueue } from '../credited-queue.ts';
import type { ServerInterceptor } from '../service-types.ts';
import type { ServingContext } from './served-call.ts';

/**
 * Maximum encoded size of a value from an RSocket client. It is decoded in one step, so it has the same limit as a body
 * of the HTTP API.
 */
const valueBytesMax = 1_048_576;
/**
 * Maximum heap size of such a value when decoded. A value of `valueBytesMax` that consists of device readings takes
 * half of it.
 */
const valueHeapBytesMax = 16_777_216;
/** Memory that is charged for an open call besides its headers and values. */
const callBytes = 4096;
/**
 * The queued items of a channel are charged in batches of at least this size, because the accounting costs more than a
 * small event.
 */
const chargeBatchBytes = 4096;

const scanner = new MsgpackScanner();

/**
 * Enforces permissions and quotas for callers that connect by RSocket and log in with an account instead of the cluster
 * key: edge nodes, and clients of other RSocket libraries. As at every other entry point, the account's *principal*
 * decides, which is the object that holds its permissions.
 *
 * Connections, calls and values are *charged* to the account in `Usage`: their memory counts against its quotas and
 * against the heap guard, which keeps logins from filling the node's memory.
 */
export class LinkAccounts {
  readonly #access: Pick<Access, 'principalOf'>;
  readonly #usage: Usage;
  readonly #callCounts = new Map<string, number>();

  constructor(access: Pick<Access, 'principalOf'>, usage: Usage) {
    this.#access = access;
    this.#usage = usage;
  }

  /**
   * Counts the connection of an RSocket client until the returned function is called. Calls `end` when the account
   * changes or the heap is full. Throws `unauthorized` or `overloaded`.
   */
  connect(account: string, end: (why?: string) => void): Unlisten {
    const principal = this.#access.principalOf(account);
    if (!principal.hasAny('call')) throw new ClusterError('unauthorized', `account ${account} may call no service`);
    throwRefusal(this.#usage.findRefusal(principal, 'connections'));
    const connectionUsage = this.#usage.open(principal);
    connectionUsage.add('connections', 1, heapCosts.connection);
    connectionUsage.allowClosing(end);
    const unlisten = principal.revoked.listen(() => end());
    return () => {
      unlisten();
      connectionUsage.close();
    };
  }

  /** Throws `unauthorized` unless an RSocket client of the account may call the service. */
  require(account: string, service: string): void {
    this.#access.principalOf(account).require('call', service);
  }

  /** Says whether the account may call every service, which means that its `call` permission has `*`. */
  mayCallAll(account: string): boolean {
    return this.#access.principalOf(account).allows('call', '*');
  }

  /**
   * Counts an open call of the account. The caller MUST call `end` on the result. Throws `overloaded`, also if the
   * account already has `callsMax` open calls.
   */
  openCall(account: string, callsMax: number, headers: CallHead['headers'] = {}): AccountCall {
    const count = this.#callCounts.get(account) ?? 0;
    if (count >= callsMax) throw new ClusterError('overloaded', `account ${account} has ${count} open calls already`);
    const principal = this.#access.principalOf(account);
    const release = this.#usage.openRequest(principal, callBytes + toObjectBytes(headers));
    this.#callCounts.set(account, count + 1);
    return new AccountCall(principal, this.#usage, () => {
      release();
      const remainingCalls = (this.#callCounts.get(account) ?? 1) - 1;
      if (remainingCalls > 0) this.#callCounts.set(account, remainingCalls);
      else this.#callCounts.delete(account);
    });
  }
}

/** Charges the memory of one call to the quotas of its account and to the heap guard. */
export class AccountCall {
  readonly #principal: Principal;
  readonly #usage: Usage;
  readonly #onEnd: () => void;
  /**
   * For each value that the handler has not consumed, oldest first, the function that releases its charge. `undefined`
   * if the value is charged together with a later one. The input of a call that is not a channel is charged until the
   * call ends.
   */
  readonly #chargeReleases: ((() => void) | undefined)[] = [];
  /** Size of the newest values that have not been charged yet, because they are below `chargeBatchBytes`. */
  #uncountedBytes = 0;
  /** Number of values that the handler consumed before `chargeValue` was called for them. */
  #consumedBeforeCharge = 0;
  #isEnded = false;
  /**
   * True for a `raw` method, which takes bytes of any length. The codec does not show this, because a client can choose
   * the raw codec for any method.
   */
  isRaw = false;

  constructor(principal: Principal, usage: Usage, onEnd: () => void) {
    this.#principal = principal;
    this.#usage = usage;
    this.#onEnd = onEnd;
  }

  /** The headers that the handler of an RSocket client gets. */
  toHeaders(clientHeaders: Readonly<Record<string, string>> = {}): Readonly<Record<string, string>> {
    return { ...withoutSystemHeaders(clientHeaders, 'client'), 'scalebus-user': this.#principal.name };
  }

  /** Checks a value of an RSocket client before it is decoded. Throws `too-large` or `overloaded`. */
  check(payload: PayloadView, codec: Codec): void {
    throwRefusal(this.#usage.takeMessage(this.#principal, payload.dataLength));
    if (!this.isRaw) checkValueSize(payload.data(), codec);
  }

  /**
   * Charges a value until the handler has consumed it. Call it after the channel has received the value, so that only a
   * value that is queued can be rejected. Throws `overloaded`.
   */
  chargeValue(value: unknown): void {
    if (this.#isEnded) return;
    if (this.#consumedBeforeCharge > 0) {
      this.#consumedBeforeCharge -= 1;
      return;
    }
    const bytes = this.#uncountedBytes + toObjectBytes(value);
    this.#chargeReleases.push(bytes < chargeBatchBytes ? undefined : this.#usage.openRequest(this.#principal, bytes));
    this.#uncountedBytes = bytes < chargeBatchBytes ? bytes : 0;
  }

  /**
   * Returns the serving context for this call. It adds an interceptor that hooks into the queue of a channel, to learn
   * when the handler consumes a value.
   */
  toContext(shared: ServingContext): ServingContext {
    const trackConsumption: ServerInterceptor = (input, _call, next) => {
      if (input instanceof CreditedQueue) input.onTaken = () => this.#onConsumed();
      return next(input);
    };
    return { ...shared, interceptors: [trackConsumption, ...shared.interceptors] };
  }

  #onConsumed(): void {
    if (this.#chargeReleases.length === 0) this.#consumedBeforeCharge += 1;
    else this.#chargeReleases.shift()?.();
    if (this.#chargeReleases.length === 0) this.#uncountedBytes = 0;
  }

  /** Releases all charges of the call. Idempotent. */
  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#onEnd();
    for (const release of this.#chargeReleases.splice(0)) release?.();
  }
}

/** Throws `too-large` if an encoded value is too long, or would take too much heap when decoded. */
function checkValueSize(bytes: Uint8Array, { name }: Codec): void {
  const { length } = bytes;
  if (length <= valueBytesMax) {
    if (name === 'application/octet-stream') return;
    const range = { bytes, start: 0, end: length };
    const heapBytes =
      name === jsonCodec.name ? findJsonHeapBytes(bytes) : scanner.estimateHeap(range, plainMode, valueHeapBytesMax);
    // A string means that the bytes are malformed. They pass here, so that the codec reports the error.
    if (typeof heapBytes === 'string' || heapBytes <= valueHeapBytesMax) return;
  }
  const text = `a value may have ${valueBytesMax} bytes, and its parts may take ${valueHeapBytesMax} of memory; send it in parts`;
  throw new ClusterError('too-large', text, { ran: false });
}
