import { emptyBytes, sameBytes } from '../../../../base/bytes.ts';
import { after, type Clock } from '../../../../base/clock.ts';
import { sleep } from '../../../../base/time/waiting.ts';
import { whenOverdue } from '../../../../base/time/when-overdue.ts';
import type { Connection } from '../../../../io/transport/connections.ts';
import { joinBytes } from '../framing/byte-window.ts';
import { modbusFrameBytesMax, type ModbusFrames, type ModbusRequest, rtuFrames, tcpFrames } from './modbus-frames.ts';

/**
 * A request that failed.
 * - `silent`: the unit (the addressed device) did not respond.
 * - `address`: it refused the requested range of registers, but may accept a part of that range.
 * - `refused`: any other error.
 */
export interface ModbusFailure {
  readonly why: string;
  readonly kind: 'silent' | 'address' | 'refused';
}

/** The framing and timing of a line. */
export interface LinePlan {
  /** Whether the line carries Modbus RTU frames, the serial format, instead of Modbus TCP frames. */
  readonly isRtu: boolean;
  /** The response timeout. */
  readonly answerMs: number;
  /** Min time between a response and the next request. */
  readonly gapMs: number;
}

interface PendingRequest extends ModbusRequest {
  readonly finish: (result: Uint8Array | ModbusFailure) => void;
  /** The most recent bytes received since the request was sent, at most one frame. */
  bytes: Uint8Array;
  /** The number of all bytes received since the request was sent. */
  byteCount: number;
  /** Handles a response, which may belong to an earlier request. */
  readonly onResponse: (response: Uint8Array | ModbusFailure) => void;
}

/**
 * Sends Modbus requests and matches their responses on one line: a TCP connection or a serial port, shared by several
 * devices (units) with different unit ids. The caller must send one request at a time, because many devices cannot
 * handle more.
 */
export class ModbusLine {
  readonly #clock: Clock;
  readonly #connection: Connection;
  readonly #plan: LinePlan;
  readonly #frames: ModbusFrames;
  /**
   * For each unit that has timed out, the time before which it gets no request. RTU has no transaction ids, so a late
   * response would be mistaken for that of the next request.
   */
  readonly #blockedUntil = new Map<number, number>();
  /**
   * For each unit, the number of RTU requests that have timed out since its last response. Their responses may still
   * arrive if the line has only stalled.
   */
  readonly #timedOutCounts = new Map<number, number>();
  /** The earliest time for the next request, which is `gapMs` after the last one has finished. */
  #nextRequestAt = -Infinity;
  #lastId = 0;
  #pending: PendingRequest | undefined;
  #isClosed = false;

  constructor(clock: Clock, connection: Connection, plan: LinePlan) {
    this.#clock = clock;
    this.#connection = connection;
    this.#plan = plan;
    this.#frames = plan.isRtu ? rtuFrames : tcpFrames;
  }

  /**
   * Sends a request. `body` starts with the function code. Resolves with the response after its function code, or with
   * a failure.
   */
  async request(unit: number, body: Uint8Array): Promise<Uint8Array | ModbusFailure> {
    const waitMs = Math.max(this.#nextRequestAt, this.#blockedUntil.get(unit) ?? -Infinity) - this.#clock.now();
    if (waitMs > 0 && !this.#isClosed) await sleep(this.#clock, waitMs);
    if (this.#isClosed) return closedFailure;
    this.#lastId = (this.#lastId + 1) & 0xff_ff;
    return this.#send({ id: this.#lastId, unit, body });
  }

  /** Handles received bytes. Bytes between requests are heartbeats or late responses, and are ignored. */
  receive(chunk: Uint8Array): void {
    const pending = this.#pending;
    if (pending === undefined) return;
    pending.byteCount += chunk.length;
    if (pending.byteCount > noiseBytesMax) return;
    let bytes = joinBytes(pending.bytes, chunk);
    while (this.#pending === pending) {
      const response = this.#frames.findResponse(pending, bytes);
      if (response === undefined) break;
      bytes = bytes.subarray(response.byteOffset + response.length - bytes.byteOffset);
      pending.onResponse(readResponse(pending.body, response));
    }
    pending.bytes = bytes.subarray(-modbusFrameBytesMax);
  }

  close(): void {
    this.#isClosed = true;
    this.#pending?.finish(closedFailure);
    this.#connection.end();
  }

  #send(request: ModbusRequest): Promise<Uint8Array | ModbusFailure> {
    const clock = this.#clock;
    const { answerMs: responseTimeoutMs, gapMs } = this.#plan;
    const { unit } = request;
    return new Promise((resolve) => {
      const finish: PendingRequest['finish'] = (result) => {
        cancel();
        this.#pending = undefined;
        this.#nextRequestAt = clock.now() + gapMs;
        resolve(result);
      };
      let lateResponsesExpected = this.#timedOutCounts.get(unit) ?? 0;
      this.#timedOutCounts.delete(unit);
      // After a timeout, an RTU response is ambiguous: it may be the late response to the earlier request. Responses
      // arrive in order, so wait for one more for each request that has timed out. If no further response arrives in
      // time, the earlier ones were lost, and the last one received belongs to this request.
      const onResponse: PendingRequest['onResponse'] = (response) => {
        if (lateResponsesExpected === 0) {
          finish(response);
          return;
        }
        lateResponsesExpected -= 1;
        cancel();
        cancel = whenOverdue(clock, after(clock.now(), responseTimeoutMs), () => finish(response));
      };
      const pending: PendingRequest = { ...request, finish, onResponse, bytes: emptyBytes, byteCount: 0 };
      let cancel = whenOverdue(clock, after(clock.now(), responseTimeoutMs), () => {
        if (!this.#frames.hasIds) {
          this.#blockedUntil.set(unit, clock.now() + responseTimeoutMs);
          this.#timedOutCounts.set(unit, lateResponsesExpected + 1);
        }
        finish({ why: `no answer in ${responseTimeoutMs} ms${this.#toHint(pending)}`, kind: 'silent' });
      });
      this.#pending = pending;
      this.#connection.write(this.#frames.write(request));
    });
  }

  /** Suggests a likely misconfiguration, for the message of a timeout. */
  #toHint({ byteCount }: PendingRequest): string {
    const { isRtu } = this.#plan;
    if (byteCount === 0) return isRtu ? '' : '; a converter that passes bytes through needs rtu: true';
    return `, but ${byteCount} other bytes: check ${isRtu ? 'baud rate, parity and the option rtu' : 'the option rtu'}`;
  }
}

function readResponse(request: Uint8Array, response: Uint8Array): Uint8Array | ModbusFailure {
  const [code = 0, exception = 0] = response;
  // The top bit of the function code marks an exception. The exceptions 10 and 11 come from a Modbus gateway that
  // cannot reach the unit.
  if (code > 0x80) {
    const why = `exception ${exception}: ${exceptions[exception] ?? 'refused'}`;
    // The unit does not have one of the addresses (2), or does not accept this many registers (3).
    if (exception === 2 || exception === 3) return { why, kind: 'address' };
    return { why, kind: exception >= 10 ? 'silent' : 'refused' };
  }
  // The response to a write echoes its address.
  const hasWrongAddress = code > 4 && !sameBytes(response.subarray(1, 3), request.subarray(1, 3));
  return hasWrongAddress
    ? { why: 'the answer has another address', kind: 'refused' }
    : Uint8Array.from(response.subarray(1));
}

/** After this many bytes without a response, further bytes are ignored and the request times out. */
const noiseBytesMax = 8192;

const closedFailure: ModbusFailure = { why: 'the connection has ended', kind: 'silent' };

const exceptions: Readonly<Record<number, string>> = {
  1: 'the device does not have this function',
  2: 'the device does not have this address (40001 in a manual is holding: 0)',
  3: 'the value is not allowed',
  4: 'the device has failed',
  6: 'the device is busy',
  10: 'the gateway has no path to this unit',
  11: 'the unit does not answer its gateway',
};
