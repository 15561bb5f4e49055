import { emptyBytes } from '../../../base/bytes.ts';
import type { ErrorOrigin } from '../../../base/error-body.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { OutsiderErrors } from '../../../base/outsider-errors.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import { type Codec, lentBytesMax } from '../../../io/codec/api.ts';
import { type Link, loginOf, type Stream, type StreamFault, type StreamSink } from '../../link/api.ts';
import { LinkCodec } from '../link-values.ts';
import { checkItemSize } from '../payload-size.ts';
import { decodeData, isRawValue } from '../raw-codec.ts';
import { readError, writeError } from '../remote-error.ts';
import type { AccountCall } from './link-accounts.ts';
import type { ResponsePort } from './response-port.ts';
import type { ServedCall } from './served-call.ts';

/** The node that sends the errors of its handlers. */
export interface ServingOrigin extends ErrorOrigin {
  readonly outsiderErrors: OutsiderErrors;
}

/** The error of a channel whose caller sends more items than the handler has requested (its credit). */
function creditExceededError(): ClusterError {
  return new ClusterError('protocol', 'the caller sent more items than it had credit for');
}

/** Connects a `ServedCall` to its RSocket stream: encodes what the handler sends, and decodes what the caller sends. */
export class StreamPort implements ResponsePort, StreamSink {
  readonly #stream: Stream;
  readonly #codec: Codec;
  readonly #origin: ServingOrigin;
  /** Quota accounting of the call. Set only if the caller is an account. */
  readonly #accountCall: AccountCall | undefined;
  /** Set by `RpcServer` right after construction, because the call needs this port. */
  call: ServedCall | undefined;

  constructor(stream: Stream, codec: Codec, origin: ServingOrigin, accountCall?: AccountCall) {
    this.#accountCall = accountCall;
    this.#stream = stream;
    this.#codec = codec;
    this.#origin = origin;
  }

  get caller(): string {
    return loginOf(this.#stream.link.peer);
  }

  get link(): Link {
    return this.#stream.link;
  }

  get credit(): number {
    return this.#stream.credit;
  }

  /** Decodes a value of the caller. Throws if it exceeds the limits of the caller's account. */
  read(payload: PayloadView): unknown {
    // An edge has a `LinkCodec`, which limits its values itself. The hub counts the messages of an edge by their kind.
    if (this.#accountCall !== undefined && !(this.#codec instanceof LinkCodec)) {
      this.#accountCall.check(payload, this.#codec);
    }
    return decodeData(this.#codec, payload);
  }

  item(value: unknown): void {
    const data = this.#trySendOrEncode('an item of the answer', value);
    if (data !== undefined) this.#stream.next(emptyBytes, data);
  }

  answer(value: unknown): void {
    const data = this.#trySendOrEncode('the answer', value);
    if (data !== undefined) this.#stream.nextAndComplete(emptyBytes, data);
    this.#accountCall?.end();
  }

  /**
   * Encodes a value, and sends it immediately if that saves a copy. A stream with `nextLent` keeps no reference to the
   * bytes that it gets, so it can be given a buffer that will be reused: the handler's own bytes, or the codec's
   * scratch buffer. The result is then `undefined`. Otherwise returns the encoded bytes, which the caller still has to
   * send. `what` names the value in a size error.
   */
  #trySendOrEncode(what: string, value: unknown): Uint8Array | undefined {
    const stream = this.#stream;
    const codec = this.#codec;
    let data: Uint8Array;
    let sendsFromBorrowedBuffer = stream.nextLent !== undefined;
    if (sendsFromBorrowedBuffer && isRawValue(codec, value)) {
      data = value;
    } else if (sendsFromBorrowedBuffer && codec instanceof LinkCodec) {
      data = codec.encodeWithoutCopy(value);
      sendsFromBorrowedBuffer = data.length <= lentBytesMax;
    } else {
      data = codec.encode(value);
      sendsFromBorrowedBuffer = false;
    }
    checkItemSize(stream, what, data);
    if (!sendsFromBorrowedBuffer) return data;
    stream.nextLent?.(data);
    return undefined;
  }

  complete(): void {
    this.#accountCall?.end();
    this.#stream.complete();
    // The response is complete, so no more items are needed from the caller of a channel.
    this.#stream.cancel();
  }

  fail(error: ClusterError, ran: boolean): void {
    this.#accountCall?.end();
    const { role, account } = this.link.peer;
    const isOutsider = role === 'stock' || account !== undefined;
    const { code, data } = writeError(isOutsider ? this.#origin.outsiderErrors.hide(error) : error, ran, this.#origin);
    this.#stream.fail(code, data);
  }

  request(count: number): void {
    this.#stream.request(count);
  }

  onNext(payload: PayloadView): void {
    try {
      const value = this.read(payload);
      if (this.call?.stream?.receive(value) === false) this.call.refuse(creditExceededError());
      else this.#accountCall?.chargeValue(value);
    } catch (error) {
      this.call?.failInput(ClusterError.from(error, 'invalid-value'));
    }
  }

  onComplete(): void {
    this.call?.stream?.endInput();
  }

  onFail(streamError: StreamFault): void {
    const reason =
      streamError.kind === 'link'
        ? new ClusterError('link-lost', `the link ended: ${streamError.reason}`)
        : new ClusterError('cancelled', 'the items of the caller failed', {
            cause: readError(streamError, this.caller),
          });
    this.#accountCall?.end();
    this.call?.cancel(reason);
  }

  onCredit(): void {
    this.call?.stream?.credited();
  }

  onCancel(): void {
    this.#accountCall?.end();
    this.call?.cancel(new ClusterError('cancelled', 'the caller wants no response any more'));
    // For a channel the caller's own items end too.
    this.#stream.cancel();
  }
}
