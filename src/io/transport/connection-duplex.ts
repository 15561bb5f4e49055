import { Duplex } from 'node:stream';
import type { Connection } from './connections.js';

/** Wraps a connection in a Node.js `Duplex`, so that TLS can run over it. Closing either one closes the other. */
export function connectionToDuplex(connection: Connection): Duplex {
  let pendingWriteCallback: (() => void) | undefined;
  const duplex = new Duplex({
    allowHalfOpen: false,
    read: () => connection.resume(),
    write: (chunk: Uint8Array, _encoding, done) => {
      connection.write(chunk);
      if (connection.bufferedBytes === 0) done();
      else pendingWriteCallback = done;
    },
    final: (done) => {
      connection.end();
      done();
    },
    destroy: (error, done) => {
      connection.destroy();
      done(error);
    },
  });
  connection.listen({
    onBytes: (bytes) => {
      if (!duplex.push(new Uint8Array(bytes))) connection.pause();
    },
    onDrain: () => {
      const done = pendingWriteCallback;
      pendingWriteCallback = undefined;
      done?.();
    },
    onClosed: (reason) => {
      if (reason === 'ended') duplex.push(null);
      else duplex.destroy();
    },
  });
  return duplex;
}
