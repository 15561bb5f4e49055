/**
 * Validates, completes and compares the options of a consumer. Programs pass `ConsumerOptions`, and `ConsumerSettings`
 * is their validated form, in which `topics` is called `patterns`, and the fields of `retry` are `attemptsMax`,
 * `retryMs` and `retryMaxMs`.
 *
 * The stream's leader stores the settings with the consumer, and a later version of the program may bring other ones.
 * The stored form therefore has a history: the original settings, and how far the consumer got on topics that it no
 * longer has.
 */
import { withoutUndefined } from '../../../base/option-checks.ts';
import { read } from '../../../config/read.ts';
import type { ConsumerRules, ConsumerState } from '../machine/consumer-machine.ts';
import { consumerFields, type ConsumerOptions } from '../options.ts';
import { formatValue } from '../definition.ts';
import type { StartPoint } from '../reading/start-point.ts';
import type { Retry } from '../../../base/time/backoff.ts';

/** Options of a consumer in the form that is sent and stored. */
export interface ConsumerSettings extends Partial<ConsumerRules> {
  readonly from?: StartPoint;
  readonly patterns?: readonly string[];
  readonly deadLetter?: string;
}

/**
 * The progress of a consumer on topics that it had earlier. Their events before `position` are finished, except those
 * in `open`.
 */
export interface TopicProgress extends ConsumerState {
  readonly patterns: readonly string[];
  /**
   * Set if this is not the progress on former topics, but only records the position at which the consumer started.
   * Topics that are added later start there too. `patterns` then matches all topics.
   */
  readonly isStart?: true;
}

/** The patterns of a consumer without `topics`. */
export const allTopics: readonly string[] = ['/**'];

/** The options of a consumer with their history. */
export interface StoredSettings extends ConsumerSettings {
  /** The options with which the consumer was created. Set only once they have changed. */
  readonly first?: ConsumerSettings;
  /** The progress on each former set of topics, oldest first. */
  readonly earlier?: readonly TopicProgress[];
}

/** Validates the options of a program without adding defaults. Throws `invalid-options` or `invalid-topic`. */
export function toSettings(options: ConsumerOptions): ConsumerSettings {
  const {
    from,
    topics,
    retry,
    signal: _signal,
    ...otherOptions
  } = read(consumerFields, options, {
    ownerName: 'a consumer',
    withoutDefaults: true,
  });
  return {
    ...otherOptions,
    ...(options.retry && retryToRules(retry)),
    ...(from === undefined ? undefined : { from }),
    ...(topics === undefined ? undefined : { patterns: topics }),
  };
}

function retryToRules({ attempts, backoffMs, backoffMaxMs }: Retry): Omit<ConsumerRules, 'ackWaitMs' | 'inFlightMax'> {
  return withoutUndefined({ retryMs: backoffMs, retryMaxMs: backoffMaxMs, attemptsMax: attempts });
}

/** Returns the delivery rules, with defaults for all missing options. */
export function toRules(settings: ConsumerSettings): ConsumerRules {
  const defaults = read(consumerFields, {});
  const all = { ...defaults, ...retryToRules(defaults.retry), ...settings };
  const { ackWaitMs, retryMs, retryMaxMs, attemptsMax, inFlightMax } = all;
  return { ackWaitMs, retryMs, retryMaxMs, attemptsMax, inFlightMax };
}

/**
 * Fills in the options that a program omits. An omitted option gets the value with which the consumer was created, not
 * the current one. So if version 2 of a program sets `ackWait` and is rolled back, version 1 gets its old value again.
 *
 * A program that omits `topics` may be an old version, which handles the original topics, or a new one, which handles
 * the current ones. So it gets both.
 */
export function completeSettings(
  stored: StoredSettings,
  { from: _from, ...requested }: ConsumerSettings,
): ConsumerSettings {
  const original = stored.first ?? withoutHistory(stored);
  if (requested.patterns !== undefined || original.patterns === undefined) return { ...original, ...requested };
  const both = [...new Set([...original.patterns, ...(stored.patterns ?? allTopics)])];
  return { ...original, ...requested, patterns: matchesAllTopics(both) ? allTopics : both };
}

/** True if these patterns include `allTopics`, and so match every event. */
export function matchesAllTopics(patterns: readonly string[] = allTopics): boolean {
  return patterns.some((pattern) => allTopics.includes(pattern));
}

/** Strips the history from the options, because the sequences in it are meaningless in any other log. */
export function withoutHistory({ first: _first, earlier: _earlier, ...settings }: StoredSettings): ConsumerSettings {
  return settings;
}

/** True if both have the same `topics`. */
export function hasSameTopics(current: ConsumerSettings, requested: ConsumerSettings): boolean {
  return (
    formatValue((current.patterns ?? allTopics).toSorted()) ===
    formatValue((requested.patterns ?? allTopics).toSorted())
  );
}

/** True if both have the same options, apart from `from` and `topics`. */
export function hasSameOptions(current: ConsumerSettings, requested: ConsumerSettings): boolean {
  return (
    current.deadLetter === requested.deadLetter && formatValue(toRules(current)) === formatValue(toRules(requested))
  );
}

/** Returns the subject of a warning about a consumer. */
export function consumerSubject(stream: string, consumer: string): string {
  return `consumer ${consumer} of stream ${stream}`;
}
