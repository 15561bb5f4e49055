import { type Address, addressToText } from '../../base/address.ts';
import { assert } from '../../base/assert.ts';
import { after } from '../../base/clock.ts';
import { datagramBytesMax } from '../../base/limits.ts';
import type { DatagramHandler, DatagramSocket } from './datagrams.ts';
import type { Fabric } from './memory-connection.ts';

/** The destination address of datagrams. */
export interface DatagramTarget {
  readonly host: string;
  /** Returns the socket that is currently bound to the address. */
  findSocket(): MemorySocket | undefined;
}

export interface MemorySocketDeps {
  readonly host: string;
  readonly local: Address;
  readonly target: (to: string) => DatagramTarget;
  readonly forget: () => void;
}

/**
 * The UDP socket of `MemoryNetwork`, for tests and simulations. It copies each datagram when it is sent. The network's
 * conditions, if any, decide whether a datagram is delayed, lost or duplicated.
 */
export class MemorySocket implements DatagramSocket {
  readonly local: Address;
  readonly #fabric: Fabric;
  readonly #deps: MemorySocketDeps;
  readonly #from: string;
  #handle: DatagramHandler | undefined;
  #open = true;

  constructor(fabric: Fabric, deps: MemorySocketDeps) {
    this.#fabric = fabric;
    this.#deps = deps;
    this.local = deps.local;
    this.#from = addressToText({ host: deps.host, port: deps.local.port });
  }

  send(to: string, bytes: Uint8Array): void {
    assert(bytes.length <= datagramBytesMax, `at most ${datagramBytesMax} bytes, not ${bytes.length}`);
    if (!this.#open) return;
    const target = this.#deps.target(to);
    const { conditions } = this.#fabric;
    if (conditions === undefined) {
      this.#post(target, 0, bytes);
      return;
    }
    const from = this.#deps.host;
    const delayMs = conditions.datagramDelayMs(from, target.host, bytes.length);
    if (delayMs !== undefined) this.#post(target, delayMs, bytes);
    const againMs = conditions.duplicateDelayMs(from, target.host);
    if (againMs !== undefined) this.#post(target, againMs, bytes);
  }

  listen(handle: DatagramHandler): void {
    this.#handle = handle;
  }

  async close(): Promise<void> {
    if (!this.#open) return;
    this.#open = false;
    this.#deps.forget();
  }

  /** Like `close`, for a process that crashed: the host removes the socket itself. */
  crash(): void {
    this.#open = false;
  }

  /** Delivers the bytes and overwrites them afterwards, so that tests catch code that retains a reference. */
  deliver(from: string, bytes: Uint8Array): void {
    if (!this.#open || this.#handle === undefined) return;
    this.#handle(from, bytes);
    bytes.fill(overwritten);
  }

  #post(target: DatagramTarget, delayMs: number, bytes: Uint8Array): void {
    const { clock, conditions } = this.#fabric;
    // Do not use `slice`, which shares memory if `bytes` is a `Buffer`.
    const copy = new Uint8Array(bytes);
    if (conditions === undefined) {
      clock.afterTurn(() => target.findSocket()?.deliver(this.#from, copy));
      return;
    }
    clock.setTimer(after(clock.now(), delayMs), () =>
      conditions.arrive(target.host, 'datagram', () => target.findSocket()?.deliver(this.#from, copy)),
    );
  }
}

/** Poison value with which a delivered datagram is overwritten. */
const overwritten = 0xdd;
