import { ClusterError } from '../../../../src/base/errors.ts';

/** Longest allowed delay between a promise's deadline and its settling, not counting stalls of its machine. */
const lateMaxMs = 1000;

/**
 * Checks the calls of `bus.request` and `bus.publishConfirmed` in the `events` simulation scenario. Each must settle no
 * later than shortly after its deadline, with its own response or a `ClusterError`.
 */
export class RequestChecker {
  readonly violations: string[] = [];

  /** Checks a response. A node responds with its `NODE@EPOCH`, followed by the request. */
  responded(request: string, target: string, response: unknown): void {
    const [generation = '', ...words] = String(response).split(' ');
    if (generation.startsWith(`${target}@`) && words.join(' ') === request) return;
    this.violations.push(`${request} of ${target} was answered by ${String(response)}`);
  }

  failed(what: string, error: unknown): void {
    if (!(error instanceof ClusterError)) this.violations.push(`${what} failed with ${String(error)}`);
  }

  settled(what: string, lateMs: number): void {
    if (lateMs > lateMaxMs) this.violations.push(`${what} settled ${lateMs} ms late`);
  }

  /** Checks at the end of the run that a node has no unsettled promises. */
  ended(generation: string, open: number): void {
    if (open !== 0) this.violations.push(`${open} requests or confirmations of ${generation} never settled`);
  }
}
