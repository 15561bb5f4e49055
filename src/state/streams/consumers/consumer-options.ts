import { ClusterError } from '../../../core/errors.js';
import { checkInteger, checkOptionNames } from '../../../core/option-checks.js';
import type { ConsumerRules } from '../machine/consumer-machine.js';
import type { ConsumerOptions } from '../api.js';
import { checkStreamName, textOf } from '../definition.js';
import type { StartPoint } from '../reading/start-point.js';

/** Options of a consumer in the form that is sent and stored. */
export interface ConsumerSettings extends Partial<ConsumerRules> {
  readonly from?: StartPoint;
  readonly patterns?: readonly string[];
  readonly deadLetter?: string;
}

const defaults: ConsumerRules = {
  ackWaitMs: 30_000,
  retryMs: 1000,
  retryMaxMs: 300_000,
  attemptsMax: 10,
  inFlightMax: 1000,
};

const limits = {
  ackWaitMs: [100, 86_400_000],
  retryMs: [1, 86_400_000],
  retryMaxMs: [1, 2_000_000_000],
  attemptsMax: [1, 1_000_000],
  inFlightMax: [1, 100_000],
} as const;

const limitNames = ['ackWaitMs', 'retryMs', 'retryMaxMs', 'attemptsMax', 'inFlightMax'] as const;

const optionNames: ReadonlySet<string> = new Set<keyof ConsumerOptions>([
  'from',
  'topics',
  'ackWaitMs',
  'retryMs',
  'retryMaxMs',
  'attemptsMax',
  'deadLetter',
  'inFlightMax',
]);

/** Checks what a program gave. Throws `invalid-options`. */
export function checkConsumerOptions(options: ConsumerOptions): void {
  checkOptionNames(options, optionNames, 'a consumer');
  for (const name of limitNames) {
    const value = options[name];
    if (value !== undefined) checkInteger(name, value, limits[name][0], limits[name][1]);
  }
  if (options.deadLetter !== undefined) checkStreamName('deadLetter', options.deadLetter);
}

/** Returns the rules with every default. */
export function toRules(settings: ConsumerSettings): ConsumerRules {
  const { ackWaitMs, retryMs, retryMaxMs, attemptsMax, inFlightMax } = { ...defaults, ...settings };
  return { ackWaitMs, retryMs, retryMaxMs, attemptsMax, inFlightMax };
}

/** Throws `incompatible` when a program gives another option than the consumer was made with. */
export function checkSameSettings(consumer: string, known: ConsumerSettings, given: ConsumerSettings): void {
  for (const name of ['patterns', 'deadLetter', ...limitNames] as const) {
    const [there, here] = [textOf(known[name]), textOf(given[name])];
    if (given[name] === undefined || here === there) continue;
    throw new ClusterError(
      'incompatible',
      `consumer ${consumer} exists with ${name} ${there}, not ${here}: leave it out, or remove the consumer first`,
    );
  }
}
