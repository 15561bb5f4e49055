import { createHash, randomBytes } from 'node:crypto';
import { mkdtemp, open, readdir, realpath, rename, rm, symlink } from 'node:fs/promises';
import { createConnection, createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ClusterError } from '../../base/errors.ts';
import { utf8Length } from '../../base/text.ts';

/**
 * Locks a directory for this process, and returns the function that releases the lock. Rejects with `in-use` if another
 * process holds it.
 *
 * Node.js has no file locks, and a PID file is unreliable: a restarted container reuses PIDs, and cannot see those of
 * other containers. The lock is therefore a listening Unix socket. It closes when its process dies, and anyone who can
 * see the directory can probe it.
 *
 * Each process creates its own socket before it scans for others, so if two start concurrently, at least one sees the
 * other.
 */
export async function lockDirectory(directory: string): Promise<() => Promise<void>> {
  if (process.platform === 'win32') return lockByPipe(directory);
  for (let attempt = 1; ; attempt += 1) {
    const lock = await createLockSocket(directory);
    const owner = await findOwner(directory, lock.name);
    if (owner === undefined) return lock.release;
    await lock.release();
    if (attempt === attemptsMax) throw inUseError(directory, owner);
    // Two concurrent processes may both back off, so retry after a random delay.
    await new Promise((resolve) => setTimeout(resolve, 20 + (randomBytes(1)[0] ?? 0)));
  }
}

const attemptsMax = 4;
const namePattern = /^lock-(\d+)-[0-9a-f]+$/;

interface SocketLock {
  readonly name: string;
  readonly release: () => Promise<void>;
}

/**
 * Creates this process's lock socket. It is renamed into place only once it listens; otherwise it would be mistaken for
 * a stale lock.
 */
async function createLockSocket(directory: string): Promise<SocketLock> {
  const name = `lock-${process.pid}-${randomBytes(6).toString('hex')}`;
  const server = createServer((socket) => socket.destroy());
  await atShortPath(directory, `${name}.new`, (path) => listen(server, path));
  await rename(join(directory, `${name}.new`), join(directory, name));
  const release = async (): Promise<void> => {
    await rm(join(directory, name), { force: true });
    await new Promise((resolve) => server.close(resolve));
  };
  return { name, release };
}

function listen(server: Server, path: string): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen({ path, exclusive: true }, () => {
      server.off('error', reject);
      server.unref();
      resolve();
    });
  });
}

/** Returns the PID of another process that holds the lock, if any. Removes stale sockets. */
async function findOwner(directory: string, ownSocketName: string): Promise<string | undefined> {
  for (const name of await readdir(directory)) {
    const owner = namePattern.exec(name)?.[1];
    if (owner === undefined || name === ownSocketName) continue;
    if (await atShortPath(directory, name, isListening)) return owner;
    await rm(join(directory, name), { force: true });
  }
  return undefined;
}

function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = createConnection({ path });
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', (error) => {
      const code: unknown = Reflect.get(error, 'code');
      resolve(code !== 'ECONNREFUSED' && code !== 'ENOENT');
    });
  });
}

/**
 * Calls `use` with a path to `name` that fits the limit for socket paths, about 100 bytes. Long paths go through
 * `/proc/self/fd` on Linux, and through a symlink elsewhere.
 */
async function atShortPath<T>(directory: string, name: string, use: (path: string) => Promise<T>): Promise<T> {
  const path = join(directory, name);
  if (utf8Length(path) <= socketPathMax) return use(path);
  if (process.platform !== 'linux') return throughLink(directory, name, use);
  const handle = await open(directory, 'r');
  try {
    return await use(`/proc/self/fd/${handle.fd}/${name}`);
  } finally {
    await handle.close();
  }
}

/** Reaches the directory through a symlink, in a new temporary directory that only this user can modify. */
async function throughLink<T>(directory: string, name: string, use: (path: string) => Promise<T>): Promise<T> {
  const fits = utf8Length(join(tmpdir(), 'scalebus-XXXXXX/d', name)) <= socketPathMax;
  const tempDirectory = await mkdtemp(join(fits ? tmpdir() : '/tmp', 'scalebus-'));
  try {
    await symlink(await realpath(directory), join(tempDirectory, 'd'));
    return await use(join(tempDirectory, 'd', name));
  } finally {
    // This removes the link, and does not follow it.
    await rm(tempDirectory, { recursive: true });
  }
}

const socketPathMax = 100;

/**
 * Windows has no sockets in the file system, so the lock is a named pipe whose name is a hash of the directory's path.
 */
async function lockByPipe(directory: string): Promise<() => Promise<void>> {
  const id = createHash('sha256')
    .update((await realpath(directory)).toLowerCase())
    .digest('hex')
    .slice(0, 32);
  const server = createServer((socket) => socket.destroy());
  try {
    await listen(server, `\\\\.\\pipe\\scalebus-${id}`);
  } catch (cause) {
    throw new ClusterError('in-use', `another process uses the data directory ${directory}`, { cause });
  }
  return () => new Promise((resolve) => server.close(() => resolve()));
}

function inUseError(directory: string, owner: string): ClusterError {
  return new ClusterError('in-use', `process ${owner} uses the data directory ${directory}`, {
    details: { pid: Number(owner) },
  });
}
