import { Duplex } from 'node:stream';
import type { Connection } from './connections.ts';

/** Wraps a connection in a Node.js `Duplex`, so that TLS or HTTP can run over it. Closing either one closes the other. */
export function connectionToDuplex(connection: Connection): Duplex {
  let pendingWriteCallback: (() => void) | undefined;
  const write = (chunk: Uint8Array, done: () => void): void => {
    connection.write(chunk);
    if (connection.bufferedBytes === 0) done();
    else pendingWriteCallback = done;
  };
  const duplex = new Duplex({
    allowHalfOpen: false,
    read: () => connection.resume(),
    write: (chunk: Uint8Array, _encoding, done) => write(chunk, done),
    // Chunks that were written while the stream was corked take one system call.
    writev: (chunks: { chunk: Uint8Array }[], done) => write(Buffer.concat(chunks.map(({ chunk }) => chunk)), done),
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
