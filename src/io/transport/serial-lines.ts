import type { SerialPort } from 'serialport';
import { ClusterError, errorText } from '../../base/errors.ts';
import { loadPeer } from '../nodejs/optional-peers.ts';
import type { Connection, ConnectionEnd, ConnectionHandlers } from './connections.ts';

/** Settings of a serial line. It always uses eight data bits. */
export interface SerialSettings {
  readonly baud: number;
  readonly parity: 'none' | 'even' | 'odd';
  readonly stopBits: 1 | 2;
}

/** Opens a port, such as `/dev/ttyUSB0` or `COM3`, exclusively. Rejects with `unavailable`. */
export type OpenSerialLine = (path: string, settings: SerialSettings) => Promise<Connection>;

/** Loads the package `serialport`. Rejects with `invalid-options` if it is not installed. */
export async function loadSerialLines(): Promise<OpenSerialLine> {
  const library = await loadPeer('serialport', 'a serial line');
  return (path, { baud: baudRate, parity, stopBits }) =>
    new Promise((resolve, reject) => {
      const port = new library.SerialPort({ path, baudRate, parity, stopBits, dataBits: 8, autoOpen: false });
      port.open((cause) => {
        if (cause === null) resolve(new SerialLine(port));
        else reject(new ClusterError('unavailable', `cannot open ${path}: ${errorText(cause)}`, { cause }));
      });
    });
}

class SerialLine implements Connection {
  readonly remote: string;
  readonly certificate: undefined = undefined;
  readonly #port: SerialPort;
  #handlers: ConnectionHandlers | undefined;
  #closeReason: ConnectionEnd | undefined;
  #isClosed = false;

  constructor(port: SerialPort) {
    this.remote = port.path;
    this.#port = port;
    port.on('error', () => this.#close('failed'));
    // A `close` event without a call of `close` means that the adapter was unplugged.
    port.on('close', () => this.#onClosed());
  }

  get bufferedBytes(): number {
    return this.#port.writableLength;
  }

  write(bytes: Uint8Array): void {
    if (this.#closeReason !== undefined || this.#isClosed) return;
    this.#port.write(bytes, () => {
      if (this.bufferedBytes === 0 && !this.#isClosed) this.#handlers?.onDrain();
    });
  }

  listen(handlers: ConnectionHandlers): void {
    if (this.#isClosed) {
      handlers.onClosed(this.#closeReason ?? 'failed');
      return;
    }
    this.#handlers = handlers;
    this.#port.on('data', (bytes: Buffer) => {
      if (!this.#isClosed) handlers.onBytes(bytes);
    });
  }

  pause(): void {
    this.#port.pause();
  }

  resume(): void {
    this.#port.resume();
  }

  /** Closes the port. The operating system still sends the bytes that it has accepted. */
  end(): void {
    this.#close('ended');
  }

  destroy(): void {
    this.#close('destroyed');
  }

  #close(end: ConnectionEnd): void {
    if (this.#closeReason !== undefined) return;
    this.#closeReason = end;
    // Ignore the error: a port that fails to close is unusable too.
    this.#port.close(() => this.#onClosed());
  }

  #onClosed(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#handlers?.onClosed(this.#closeReason ?? 'failed');
  }
}
