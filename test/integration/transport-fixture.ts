import { readFileSync } from 'node:fs';
import type { Connections } from '../../src/io/transport/connections.ts';
import type { Waiter } from '../../src/testing/conformance/suite.ts';

/** Waits for real sockets. */
export const realWaiter: Waiter = {
  until: async (condition) => {
    const end = Date.now() + 15_000;
    while (!condition()) {
      if (Date.now() > end) throw new Error(`not within 15 s: ${String(condition)}`);
      await pass(2);
    }
  },
  settle: (promise) => promise,
  rest: () => pass(50),
};

/** A certificate or key of the tests; see the folder's read-me. */
export function tlsFile(name: string): string {
  return readFileSync(new URL(`../fixtures/tls/${name}`, import.meta.url), 'utf8');
}

function pass(delayMs: number): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, delayMs);
  });
}

/** Closes what a test opened. An open server of a failed test would keep the process alive. */
export class Opened {
  readonly #closers: (() => unknown)[] = [];

  /** The same connections, but everything that they open is on the list. */
  watch(inner: Connections): Connections {
    return {
      listen: async (local, accept) => {
        const server = await inner.listen(local, (connection) => {
          this.onClose(() => connection.destroy());
          accept(connection);
        });
        this.onClose(() => server.close());
        return server;
      },
      dial: async (to, options) => {
        const connection = await inner.dial(to, options);
        this.onClose(() => connection.destroy());
        return connection;
      },
    };
  }

  onClose(closer: () => unknown): void {
    this.#closers.push(closer);
  }

  /** Closes everything; what the test itself closed takes it again. */
  async close(): Promise<void> {
    for (const closer of this.#closers.splice(0)) await closer();
  }
}
