import type { Observable } from 'rxjs';
import { isObservable } from 'rxjs/internal/util/isObservable';
import { checkFunction, optionError } from '../../base/option-checks.ts';
import { choice, number } from '../../config/kinds.ts';
import { readArgument } from '../../config/method-options.ts';
import type { CreditRequest, CreditSource } from './credit-source.ts';
import type { OverflowPolicy } from '../bus/api.ts';

/** An Observable with a policy for a reader that is too slow. `withOverflow` makes it. */
export interface LossySource<T> {
  readonly kind: 'lossy';
  readonly source: Observable<T>;
  readonly policy: LossyPolicy;
  readonly queueMax: number;
}

/** All overflow policies but `block`, because an Observable cannot be slowed down. */
export type LossyPolicy = Exclude<OverflowPolicy, 'block'>;

/**
 * Makes a source that learns how many items the reader requests: for database cursors and everything else that can
 * wait.
 */
export function fromCredit<T>(produce: (request: CreditRequest<T>) => void): CreditSource<T> {
  checkFunction('produce', produce);
  return { kind: 'credit', produce };
}

/**
 * Makes a source of an Observable. Items wait in a queue of `queueMax`; when it is full, `policy` says what happens:
 * `drop-oldest`, `drop-newest`, `latest` (keeps only one item) or `error` (ends the stream with `overflow`).
 */
export function withOverflow<T>(
  source: Observable<T>,
  policy: LossyPolicy,
  queueMax: number = observableQueueMax,
): LossySource<T> {
  readArgument('policy', choice([...lossyPolicies]), policy);
  readArgument('queueMax', number({ min: 1 }), queueMax);
  if (!isObservable(source)) throw optionError('source', 'give an Observable', source);
  return { kind: 'lossy', source, policy, queueMax };
}

const lossyPolicies: ReadonlySet<string> = new Set<LossyPolicy>(['drop-oldest', 'drop-newest', 'latest', 'error']);

/** The length of the queue behind an Observable, unless the program sets another. */
const observableQueueMax = 1024;
