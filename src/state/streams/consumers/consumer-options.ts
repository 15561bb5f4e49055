import { ClusterError } from '../../../core/errors.js';
import { withoutUndefined } from '../../../core/option-checks.js';
import { read } from '../../../config/read.js';
import type { ConsumerRules } from '../machine/consumer-machine.js';
import { consumerFields, type ConsumerOptions } from '../options.js';
import { textOf } from '../definition.js';
import { type StartPoint, toStartPoint } from '../reading/start-point.js';
import type { Retry } from '../../../core/time/backoff.js';

/** Options of a consumer in the form that is sent and stored. */
export interface ConsumerSettings extends Partial<ConsumerRules> {
  readonly from?: StartPoint;
  readonly patterns?: readonly string[];
  readonly deadLetter?: string;
}

const limitNames = ['ackWaitMs', 'retryMs', 'retryMaxMs', 'attemptsMax', 'inFlightMax'] as const;

/** Checks what a program gave, and adds no default. Throws `invalid-options` or `invalid-topic`. */
export function toSettings(options: ConsumerOptions): ConsumerSettings {
  const { from, topics, retry, ...rest } = read(consumerFields, options, { of: 'a consumer', withoutDefaults: true });
  if (options.retry !== undefined && (rest.attemptsMax ?? rest.retryMs ?? rest.retryMaxMs) !== undefined) {
    throw new ClusterError('invalid-options', 'option retry: give it without attemptsMax, retryMs and retryMaxMs');
  }
  return {
    ...rest,
    ...(options.retry && retryToRules(retry)),
    ...(from === undefined ? undefined : { from: toStartPoint(from) }),
    ...(topics === undefined ? undefined : { patterns: topics }),
  };
}

function retryToRules({ attempts, backoffMs, backoffMaxMs }: Retry): Omit<ConsumerRules, 'ackWaitMs' | 'inFlightMax'> {
  return withoutUndefined({ retryMs: backoffMs, retryMaxMs: backoffMaxMs, attemptsMax: attempts });
}

/** Returns the rules with every default. */
export function toRules(settings: ConsumerSettings): ConsumerRules {
  const usual = read(consumerFields, {});
  const all = { ...usual, ...retryToRules(usual.retry), ...settings };
  const { ackWaitMs, retryMs, retryMaxMs, attemptsMax, inFlightMax } = all;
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

/** How a concern names a consumer. */
export function consumerSubject(stream: string, consumer: string): string {
  return `consumer ${consumer} of stream ${stream}`;
}
