import type { Server } from 'node:net';
import type { Address } from '../../base/address.ts';
import { readField } from '../../base/errors.ts';
import type { WarningLog } from '../../base/warning-log.ts';
import { textToBytes } from '../../base/text.ts';
import type { ConnectionServer } from './connections.ts';
import type { Counter } from '../metrics/api.ts';
import { keepFileReserve, type PortUsers } from './file-reserve.ts';
import { canReusePort, PortSockets } from './port-sockets.ts';
import { bindError, findSystemCode, targetToText } from './transport-errors.ts';

/** The counter and the log for the errors of a listening server. */
export interface ListenFailures {
  readonly counter: Counter;
  /** Logs repeated warnings with a rate limit. */
  readonly log: WarningLog;
}

/**
 * Makes a Node server listen on an address or a socket path. Later errors of the server are counted and logged.
 *
 * `isForClients` marks a port for devices or MQTT clients. Supervised processes share such a port, it may get several
 * listening sockets, and it is the first to refuse connections when file descriptors run out.
 */
export function startListening(
  server: Server,
  local: Address,
  failures: ListenFailures,
  isForClients = false,
): Promise<ConnectionServer> {
  return new Promise((resolve, reject) => {
    if (isLongPath(local)) {
      reject(bindError(local, `a socket path has at most ${pathBytesMax} bytes`));
      return;
    }
    const fail = (cause: unknown): void => {
      server.close();
      reject(bindError(local, cause));
    };
    server.once('error', fail);
    enforceFileReserve(server, isForClients ? 'clients' : 'operators', failures);
    const sockets = new PortSockets(server);
    const close = (): Promise<void> => {
      sockets.close();
      return closeServer(server);
    };
    server.once('listening', () => {
      server.off('error', fail);
      // After a failed accept, the connection stays in the backlog and the server keeps running.
      server.on('error', (error) => {
        failures.counter.add();
        const address = targetToText(local);
        failures.log.warn(acceptFailedMessage, address, { address, reason: findSystemCode(error) });
      });
      resolve({ local: boundAddress(server, local), close });
    });
    try {
      // Exclusive, so that two workers of one Node.js cluster do not share a port by accident.
      const exclusive = !isForClients || !isSupervised();
      if (local.host.startsWith('/')) server.listen({ path: local.host, exclusive, backlog });
      else if (isForClients && exclusive && canReusePort) sockets.listen(local, backlog).catch(fail);
      else server.listen({ host: local.host, port: local.port, exclusive, backlog });
    } catch (cause) {
      fail(cause);
    }
  });
}

/**
 * Makes a server close new connections that would use the last file descriptors of the process, and counts and logs
 * each of them.
 */
export function enforceFileReserve(server: Server, users: PortUsers, { counter, log }: ListenFailures): void {
  keepFileReserve(server, users, (filesMax) => {
    counter.add();
    log.warn(fileReserveMessage, users, { filesMax });
  });
}

/**
 * Says whether `--processes` or `runProcesses` has started this process. Such processes share their ports for clients.
 */
export function isSupervised(): boolean {
  return process.env['SCALEBUS_PROCESS'] !== undefined && isClusterWorker();
}

/** Says whether `node:cluster` has started this process. */
export function isClusterWorker(): boolean {
  return readField(process.getBuiltinModule('node:cluster'), 'isWorker') === true;
}

const fileReserveMessage =
  'a connection was closed, because the node needs its last open files itself: raise the limit of open files of this process (ulimit -n)';
const acceptFailedMessage =
  'a connection could not be accepted, usually because too many files are open: raise the limit of open files of this process (ulimit -n)';

/**
 * Size of the listen backlog, which the system may cap. Further clients, for example when all devices reconnect
 * simultaneously, retry after 1, 3 and 7 seconds.
 */
const backlog = 4096;

/** Whether a socket path is too long for the system. libuv would truncate it and use a different file. */
export function isLongPath(address: Address): boolean {
  return address.host.startsWith('/') && textToBytes(address.host).length > pathBytesMax;
}

/** `sun_path` of macOS without its final zero byte; Linux allows four bytes more. */
const pathBytesMax = 103;

function boundAddress(server: Server, local: Address): Address {
  const bound = server.address();
  const port = bound === null || typeof bound === 'string' ? 0 : bound.port;
  return { host: local.host, port };
}

/**
 * Closes a server without waiting for Node's callback. That fires only after the last connection has ended, but the
 * address is free immediately.
 */
async function closeServer(server: Server): Promise<void> {
  if (server.listening) server.close();
}
