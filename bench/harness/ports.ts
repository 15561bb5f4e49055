/** Free ports for contenders that cannot choose their own. */
import { randomInt } from 'node:crypto';
import { createServer } from 'node:net';

/** Systems give ports from 32,768 on to outgoing connections, so one of those could be gone before the contender listens. */
const firstPort = 20_000;
const portCount = 12_000;
const triesMax = 100;

/** Two programs that run side by side begin at different places. */
let next = randomInt(portCount);

/** A TCP port that was free a moment ago, and that this process has not been given shortly before. */
export async function freePort(): Promise<number> {
  for (let tries = 0; tries < triesMax; tries += 1) {
    next = (next + 1) % portCount;
    const port = firstPort + next;
    if (await isFree(port)) return port;
  }
  throw new Error(`${triesMax} ports in a row are in use`);
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const server = createServer();
    server.once('error', (error: NodeJS.ErrnoException) =>
      error.code === 'EADDRINUSE' ? resolve(false) : reject(error),
    );
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}

/** See `freePort`. */
export function freePorts(count: number): Promise<number[]> {
  return Promise.all(Array.from({ length: count }, freePort));
}
