import { ClusterError, type ErrorCode } from '../../base/errors.ts';

/** Exit codes of the command, for scripts. `--help` prints the same table. */
export const exitCodes = {
  done: 0,
  /** The command ran and failed. */
  failed: 1,
  /** The command line or a file is wrong. Nothing was tried. */
  usage: 2,
  /** No node serves the request or responds to it. */
  unserved: 3,
  /** The deadline has passed. The work may have been done. */
  deadline: 4,
  /** The connection, login or permission check failed, a name or address is taken, or the cluster refuses for now. */
  unreachable: 5,
  /** The command was interrupted by Ctrl-C. Shells use 128 plus the number of the signal. */
  interrupted: 130,
} as const;

/** Ends a command with this exit code. The reason has already been printed. */
export class CommandFailure extends Error {
  readonly exitCode: number;

  constructor(exitCode: number) {
    super(`the command ended with exit code ${exitCode}`);
    this.name = 'CommandFailure';
    this.exitCode = exitCode;
  }
}

/** The exit code for the error that ended a command. */
export function exitCodeOf(error: unknown): number {
  return byCode[ClusterError.from(error, 'internal').code] ?? exitCodes.failed;
}

const byCode: Partial<Record<ErrorCode, number>> = {
  'invalid-options': exitCodes.usage,
  'invalid-topic': exitCodes.usage,
  'invalid-value': exitCodes.usage,
  'insecure-address': exitCodes.usage,
  'too-large': exitCodes.usage,
  'no-responders': exitCodes.unserved,
  'not-found': exitCodes.unserved,
  'deadline-exceeded': exitCodes.deadline,
  unavailable: exitCodes.unreachable,
  'quorum-lost': exitCodes.unreachable,
  'link-lost': exitCodes.unreachable,
  'address-in-use': exitCodes.unreachable,
  'name-taken': exitCodes.unreachable,
  'join-failed': exitCodes.unreachable,
  unauthorized: exitCodes.unreachable,
  rejected: exitCodes.unreachable,
};
