import { emptyBytes, sameBytes } from '../../../../core/bytes.js';
import { after, type Clock } from '../../../../core/clock.js';
import { sleep } from '../../../../core/time/waiting.js';
import { whenOverdue } from '../../../../core/time/when-overdue.js';
import type { Connection } from '../../../../io/transport/connections.js';
import { joinBytes } from '../framing/byte-window.js';
import { modbusFrameBytesMax, type ModbusFrames, type ModbusRequest, rtuFrames, tcpFrames } from './modbus-frames.js';

/** A request that failed. `silent`: the unit did not answer. `address`: it may accept a part of the request. `refused`: any other no. */
export interface ModbusFailure {
  readonly why: string;
  readonly kind: 'silent' | 'address' | 'refused';
}

/** How a line is used. */
export interface LinePlan {
  readonly isRtu: boolean;
  readonly answerMs: number;
  /** The least time between an answer and the next request. */
  readonly gapMs: number;
}

interface OpenRequest extends ModbusRequest {
  readonly finish: (result: Uint8Array | ModbusFailure) => void;
  /** The last bytes that came after the request. */
  bytes: Uint8Array;
  byteCount: number;
}

/** Requests and answers on one connection or serial line. The caller asks one at a time, because many devices take no more. */
export class ModbusLine {
  readonly #clock: Clock;
  readonly #connection: Connection;
  readonly #plan: LinePlan;
  readonly #frames: ModbusFrames;
  /** Without ids, a late answer would pass for that of the next request. So a unit that was silent is left alone until this time. */
  readonly #lateUntil = new Map<number, number>();
  #freeAt = -Infinity;
  #lastId = 0;
  #open: OpenRequest | undefined;
  #isClosed = false;

  constructor(clock: Clock, connection: Connection, plan: LinePlan) {
    this.#clock = clock;
    this.#connection = connection;
    this.#plan = plan;
    this.#frames = plan.isRtu ? rtuFrames : tcpFrames;
  }

  /** `body` begins with the function code. Resolves with the answer behind that code. */
  async ask(unit: number, body: Uint8Array): Promise<Uint8Array | ModbusFailure> {
    const waitMs = Math.max(this.#freeAt, this.#lateUntil.get(unit) ?? -Infinity) - this.#clock.now();
    if (waitMs > 0 && !this.#isClosed) await sleep(this.#clock, waitMs);
    if (this.#isClosed) return closed;
    this.#lastId = (this.#lastId + 1) & 0xff_ff;
    return this.#send({ id: this.#lastId, unit, body });
  }

  /** Bytes between requests are heartbeats or late answers, and mean nothing. */
  receive(chunk: Uint8Array): void {
    const open = this.#open;
    if (open === undefined) return;
    open.byteCount += chunk.length;
    if (open.byteCount > noiseBytesMax) return;
    const bytes = joinBytes(open.bytes, chunk);
    const answer = this.#frames.findAnswer(open, bytes);
    if (answer === undefined) open.bytes = bytes.subarray(-modbusFrameBytesMax);
    else open.finish(readAnswer(open.body, answer));
  }

  close(): void {
    this.#isClosed = true;
    this.#open?.finish(closed);
    this.#connection.end();
  }

  #send(request: ModbusRequest): Promise<Uint8Array | ModbusFailure> {
    const clock = this.#clock;
    const { answerMs, gapMs } = this.#plan;
    return new Promise((resolve) => {
      const finish: OpenRequest['finish'] = (result) => {
        cancel();
        this.#open = undefined;
        this.#freeAt = clock.now() + gapMs;
        resolve(result);
      };
      const open: OpenRequest = { ...request, finish, bytes: emptyBytes, byteCount: 0 };
      const cancel = whenOverdue(clock, after(clock.now(), answerMs), () => {
        if (!this.#frames.hasIds) this.#lateUntil.set(request.unit, clock.now() + answerMs);
        finish({ why: `no answer in ${answerMs} ms${this.#toHint(open)}`, kind: 'silent' });
      });
      this.#open = open;
      this.#connection.write(this.#frames.write(request));
    });
  }

  #toHint({ byteCount }: OpenRequest): string {
    const { isRtu } = this.#plan;
    if (byteCount === 0) return isRtu ? '' : '; a converter that passes bytes through needs rtu: true';
    return `, but ${byteCount} other bytes: check ${isRtu ? 'baud rate, parity and the option rtu' : 'the option rtu'}`;
  }
}

function readAnswer(request: Uint8Array, answer: Uint8Array): Uint8Array | ModbusFailure {
  const [code = 0, exception = 0] = answer;
  if (code > 0x80) {
    const why = `exception ${exception}: ${exceptions[exception] ?? 'refused'}`;
    if (exception === 2 || exception === 3) return { why, kind: 'address' };
    return { why, kind: exception >= 10 ? 'silent' : 'refused' };
  }
  // The answer to a write repeats its address.
  const isOther = code > 4 && !sameBytes(answer.subarray(1, 3), request.subarray(1, 3));
  return isOther ? { why: 'the answer has another address', kind: 'refused' } : Uint8Array.from(answer.subarray(1));
}

/** After this many bytes without an answer, the request only waits for its deadline. */
const noiseBytesMax = 8192;

const closed: ModbusFailure = { why: 'the connection has ended', kind: 'silent' };

const exceptions: Readonly<Record<number, string>> = {
  1: 'the device does not have this function',
  2: 'the device does not have this address (40001 in a manual is holding: 0)',
  3: 'the value is not allowed',
  4: 'the device has failed',
  6: 'the device is busy',
  10: 'the gateway has no path to this unit',
  11: 'the unit does not answer its gateway',
};
