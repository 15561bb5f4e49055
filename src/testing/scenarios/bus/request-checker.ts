import { ClusterError } from '../../../base/errors.js';

/** How late a promise may settle, after its deadline and after the stalls of its machine. */
const lateMaxMs = 1000;

/** Judges the requests and confirmations of running nodes: each settles soon after its deadline, with its own answer or a `ClusterError`. */
export class RequestChecker {
  readonly faults: string[] = [];

  /** A node answers with its life and the question. */
  answered(question: string, asked: string, answer: unknown): void {
    const [life = '', ...words] = String(answer).split(' ');
    if (life.startsWith(`${asked}@`) && words.join(' ') === question) return;
    this.faults.push(`${question} of ${asked} was answered by ${String(answer)}`);
  }

  failed(what: string, error: unknown): void {
    if (!(error instanceof ClusterError)) this.faults.push(`${what} failed with ${String(error)}`);
  }

  settled(what: string, lateMs: number): void {
    if (lateMs > lateMaxMs) this.faults.push(`${what} settled ${lateMs} ms late`);
  }

  /** The run ends, and a node has this many promises open. */
  ended(life: string, open: number): void {
    if (open !== 0) this.faults.push(`${open} requests or confirmations of ${life} never settled`);
  }
}
