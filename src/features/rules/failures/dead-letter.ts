/** The stored form of a rule's dead letter: an action that has failed for good, and the message that it was for. */
import { readField } from '../../../base/errors.ts';
import { hasFields } from '../../../base/value-paths.ts';
import type { RuleMessage } from '../api.ts';

/**
 * The value of a record in the dead-letter stream of a rule. It has the message and not the request, so it has no URL,
 * header or secret of a step.
 */
export interface DeadLetter {
  /** The path of the top-level action, such as `http` or `steps`. */
  readonly action: string;
  /** When the action first became a dead letter. The time of the record is that of its last replay. */
  readonly failedMs: number;
  /** Missing if it could not be stored. */
  readonly event?: RuleMessage | undefined;
  /** The completed steps of the action. See `ActionRun`. */
  readonly done?: readonly string[] | undefined;
  /** Set for a message from the queue of the rule's `notify` steps. A replay sends only this. */
  readonly notice?: Notice | undefined;
}

/** A message of a `notify` step. The fields are those of a queued message. */
export interface Notice {
  readonly text: string;
  readonly marks: readonly string[];
  readonly limitKey: string;
  readonly to?: readonly string[] | undefined;
}

/** A dead letter, with the fields that are headers of its record. */
export interface ExplainedLetter {
  readonly letter: DeadLetter;
  /** The name or the path of the failed step. */
  readonly step: string;
  readonly reason: string;
  /** True if it replaces a letter that a replay is about to delete. A full stream takes it too. */
  readonly isReplayed?: boolean;
}

/** The dead-letter stream of one rule. */
export interface DeadLetterStore {
  /** The name of the stream, without the prefix of a tenant. */
  readonly name: string;
  /** Creates the stream if necessary. A second letter with the same `id` is not stored. */
  append(letter: ExplainedLetter, id: string): Promise<void>;
  /** Returns the letters that are stored now. */
  open(): Promise<StoredLetters>;
}

/** The letters of a rule that have not been replayed. */
export interface StoredLetters {
  /** Sequence of the first letter, and the one after the last. */
  readonly first: number;
  readonly end: number;
  readonly letters: AsyncIterable<StoredLetter> | Iterable<StoredLetter>;
  /** Deletes the letters up to this sequence. */
  acknowledge(sequence: number): Promise<void>;
}

export interface StoredLetter extends ExplainedLetter {
  readonly sequence: number;
}

/**
 * Returns the part of a message that a dead letter stores. It omits what may hold credentials: the results of steps,
 * which are the variables in `stepNames`, and the settings of the device. A replay gets both again.
 */
export function toStoredEvent(message: RuleMessage, stepNames: readonly string[]): RuleMessage {
  const { topic, value, headers, source, captures, variables, facts, output, id } = message;
  const { settings: _settings, ...otherFacts } = facts ?? {};
  const others = Object.entries(variables ?? {}).filter(([name]) => !stepNames.includes(name));
  return {
    topic,
    value,
    headers,
    source,
    captures,
    ...(others.length > 0 && { variables: Object.fromEntries(others) }),
    ...(facts !== undefined && { facts: otherFacts }),
    ...(output !== undefined && { output }),
    ...(id !== undefined && { id }),
  };
}

export function isDeadLetter(value: unknown): value is DeadLetter {
  const event = readField(value, 'event');
  const isEvent = typeof readField(event, 'topic') === 'string' && hasFields(readField(event, 'headers'));
  return typeof readField(value, 'action') === 'string' && (event === undefined || isEvent);
}
