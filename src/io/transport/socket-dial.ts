import type { Socket } from 'node:net';
import type { Address } from '../../base/address.ts';
import { after, type Clock } from '../../base/clock.ts';
import type { DialFailure } from './connections.ts';
import { dialError, findSystemCode, listAttemptErrors } from './transport-errors.ts';

/** One attempt to connect: `S` is the kind of socket, `T` the connection that the caller creates from it. */
export interface SocketDial<S extends Socket, T> {
  readonly to: Address;
  readonly clock: Clock;
  readonly timeoutMs: number;
  /** The event that reports a ready socket. */
  readonly event: 'connect' | 'secureConnect';
  /** Creates the socket and starts connecting. */
  readonly open: () => S;
  /**
   * Creates the connection. It is called synchronously in the ready event, so that no later event of the socket is
   * missed.
   */
  readonly wrap: (socket: S) => T;
}

/** Waits until a socket is connected. Destroys it and rejects if that fails or takes too long. */
export function awaitDial<S extends Socket, T>(dial: SocketDial<S, T>): Promise<T> {
  return new Promise((resolve, reject) => {
    let socket: S;
    try {
      socket = dial.open();
    } catch (cause) {
      // Node throws for an invalid port or path.
      reject(dialError(dial.to, 'failed', cause));
      return;
    }
    const cleanUp = (): void => {
      cancel();
      socket.off('error', onError);
      socket.off(dial.event, onReady);
    };
    const fail = (failure: DialFailure, cause?: unknown): void => {
      cleanUp();
      // Without a listener, a later error of this socket would end the process.
      socket.on('error', () => undefined);
      socket.destroy();
      reject(dialError(dial.to, failure, cause));
    };
    const onError = (cause: unknown): void => fail(classifyDialError(cause), cause);
    const onReady = (): void => {
      if (isSelfConnected(socket)) {
        fail('refused');
        return;
      }
      cleanUp();
      resolve(dial.wrap(socket));
    };
    const until = after(dial.clock.now(), dial.timeoutMs);
    const cancel = dial.clock.setTimer(until, () => fail('silent'));
    socket.once('error', onError);
    socket.once(dial.event, onReady);
  });
}

/**
 * Classifies a connect error. A refusal is evidence that a node is dead, so the result is `refused` only if every
 * routable address of the name has refused.
 */
function classifyDialError(cause: unknown): DialFailure {
  const failures = listAttemptErrors(cause)
    .map((error) => findSystemCode(error) ?? '')
    .filter((code) => !noRouteCodes.has(code))
    .map((code) => failuresByCode[code] ?? 'failed');
  if (failures.length === 0 || failures.includes('failed')) return 'failed';
  return failures.includes('silent') ? 'silent' : 'refused';
}

/** Errors for an IPv6 address on an IPv4-only machine, and vice versa. */
const noRouteCodes: ReadonlySet<string> = new Set(['ENETUNREACH', 'EADDRNOTAVAIL', 'EAFNOSUPPORT']);

/** A missing socket file means the same as a refused connection: no program listens. */
const failuresByCode: Readonly<Record<string, DialFailure>> = {
  ECONNREFUSED: 'refused',
  ENOENT: 'refused',
  ETIMEDOUT: 'silent',
};

/**
 * Whether a socket is connected to itself. A dial to an unused local port can get that same port as its source port
 * (TCP simultaneous open), although nothing listens there.
 */
function isSelfConnected(socket: Socket): boolean {
  return (
    socket.localPort !== undefined &&
    socket.localPort === socket.remotePort &&
    socket.localAddress === socket.remoteAddress
  );
}
