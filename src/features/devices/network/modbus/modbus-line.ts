import { after, type Clock } from '../../../../core/clock.js';
import type { Connection } from '../../../../io/transport/connections.js';
import { joinBytes } from '../framing/byte-window.js';
import { Framer } from '../framing/framer.js';
import { whenOverdue } from '../../../../core/time/when-overdue.js';

/** A request that failed. `isSilent`: the unit did not answer, as opposed to a refusal. */
export interface ModbusFailure {
  readonly why: string;
  readonly isSilent: boolean;
}

interface OpenRequest {
  readonly code: number;
  readonly finish: (result: Uint8Array | ModbusFailure) => void;
}

/** Requests and responses on one Modbus TCP connection. The caller asks one at a time, because many devices take no more. */
export class ModbusLine {
  readonly #clock: Clock;
  readonly #connection: Connection;
  readonly #answerMs: number;
  readonly #framer = new Framer({ length: { at: 4, bytes: 2 }, max: 260 });
  #lastId = 0;
  #open: OpenRequest | undefined;
  #isClosed = false;

  constructor(clock: Clock, connection: Connection, answerMs: number) {
    this.#clock = clock;
    this.#connection = connection;
    this.#answerMs = answerMs;
  }

  /** `request` begins with the function code. Resolves with the response behind that code. */
  ask(unit: number, request: Uint8Array): Promise<Uint8Array | ModbusFailure> {
    if (this.#isClosed) return Promise.resolve(closed);
    this.#lastId = (this.#lastId + 1) & 0xff_ff;
    return new Promise((resolve) => {
      const finish: OpenRequest['finish'] = (result) => {
        cancel();
        this.#open = undefined;
        resolve(result);
      };
      const cancel = whenOverdue(this.#clock, after(this.#clock.now(), this.#answerMs), () =>
        finish({ why: `no answer in ${this.#answerMs} ms`, isSilent: true }),
      );
      this.#open = { code: request[0] ?? 0, finish };
      this.#connection.write(
        joinBytes(Uint8Array.of(this.#lastId >> 8, this.#lastId & 0xff, 0, 0, 0, request.length + 1, unit), request),
      );
    });
  }

  /** Returns a reason if the bytes are not Modbus TCP. */
  receive(bytes: Uint8Array): string | undefined {
    return this.#isClosed ? undefined : this.#framer.push(bytes, this.#onFrame);
  }

  close(): void {
    this.#isClosed = true;
    this.#open?.finish(closed);
    this.#connection.end();
  }

  readonly #onFrame = (frame: Uint8Array): void => {
    const open = this.#open;
    // A late answer has the id of an earlier request.
    if (open === undefined || (frame[0] ?? 0) * 256 + (frame[1] ?? 0) !== this.#lastId) return;
    const exception = frame[8] ?? 0;
    if (frame[7] === open.code) open.finish(Uint8Array.from(frame.subarray(8)));
    else if (frame[7] === open.code + 0x80) {
      open.finish({ why: `exception ${exception}: ${exceptions[exception] ?? 'refused'}`, isSilent: exception >= 10 });
    } else open.finish({ why: 'the answer has another function code', isSilent: false });
  };
}

const closed: ModbusFailure = { why: 'the connection has ended', isSilent: true };

const exceptions: Readonly<Record<number, string>> = {
  1: 'the device does not have this function',
  2: 'the device does not have this address (40001 in a manual is holding: 0)',
  3: 'the value is not allowed',
  4: 'the device has failed',
  6: 'the device is busy',
  10: 'the gateway has no path to this unit',
  11: 'the unit does not answer its gateway',
};
