import { type Address, addressToText } from '../../base/address.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import type { DialFailure } from './connections.ts';

/** Creates the error for a failed dial, with the kind of failure as its `details`. */
export function dialError(to: Address, failure: DialFailure, cause?: unknown): ClusterError {
  const what = {
    refused: 'no program listens there',
    silent: 'no answer in time',
    failed: 'the connection failed',
  }[failure];
  const why = listAttemptErrors(cause).map(causeToText).join(', ');
  return new ClusterError(
    'unavailable',
    `cannot connect to ${targetToText(to)}: ${what}${why === '' ? '' : `: ${why}`}`,
    {
      details: failure,
      cause,
    },
  );
}

/** Creates the error for an address that cannot be bound. */
export function bindError(local: Address, cause: unknown): ClusterError {
  const where = targetToText(local);
  if (findSystemCode(cause) === 'EADDRINUSE') {
    const advice = local.host.startsWith('/')
      ? 'stop the program that uses it, or remove the file if that program crashed'
      : 'choose another port, or stop the program that uses it';
    return new ClusterError('address-in-use', `${where} is already in use: ${advice}`, { cause });
  }
  return new ClusterError('unavailable', `cannot listen on ${where}: ${causeToText(cause)}`, { cause });
}

/**
 * Returns the code of a system error, such as `ECONNREFUSED`. Does not use `instanceof`, because in Jest such an error
 * is not an instance of `Error`.
 */
export function findSystemCode(cause: unknown): string | undefined {
  const code = readField(cause, 'code');
  return typeof code === 'string' ? code : undefined;
}

/**
 * Unwraps the aggregate error of a host name whose addresses Node.js tried in turn. Any other error is returned as a
 * list of one.
 */
export function listAttemptErrors(cause: unknown): readonly unknown[] {
  const errors = readField(cause, 'errors');
  return Array.isArray(errors) ? errors : [cause];
}

function causeToText(cause: unknown): string {
  if (cause instanceof Error) return cause.message;
  return typeof cause === 'string' ? cause : '';
}

/** Formats an address as a socket path or as `host:port`. */
export function targetToText(address: Address): string {
  return address.host.startsWith('/') ? address.host : addressToText(address);
}
