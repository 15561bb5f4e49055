import type { CancelToken } from '../../base/cancel.ts';
import type { Clock } from '../../base/clock.ts';
import type { BusApi } from '../../cluster/bus/api.ts';
import type { RuleFunctions, RuleMessage, RuleValue } from '../../expression/api.ts';
import type { RuleServices } from './api/rule-services.ts';

export type { RuleFunctions, RuleMessage, RuleValue } from '../../expression/api.ts';

/**
 * A running step of a rule. It takes a message and calls `output` for each message that continues to the next steps. It
 * MUST NOT call `output` after it has returned or, if it returned a promise, after that promise has settled. An error
 * ends this message only, and the rule counts it. Each running rule has its own steps, and they get no message after
 * the rule has stopped.
 */
export interface RuleNode {
  /** A name for the step, of lower-case letters and `-`. */
  readonly kind: string;
  handle(message: RuleMessage, output: (message: RuleMessage) => void): void | Promise<void>;
}

/**
 * One kind of step. Its name in the table of steps is its field in rule files. `defineRuleStep` gives `settings` its
 * type.
 *
 * @example
 * const steps = {
 *   // A rule file says: append: readings.txt
 *   append: defineRuleStep({
 *     read: (field) => field.text('the name of a file'),
 *     compile: (fileOf) => (message) => appendFile(fileOf(message), `${JSON.stringify(message.value)}\n`),
 *   }),
 * };
 * await startRules(node, ['log.yaml'], { steps });
 */
export interface RuleStep<Settings = unknown> {
  /**
   * A `filter` decides which messages pass. An `action` gets each message that passed all filters; all actions of a
   * rule get the same message.
   * @defaultValue 'action'
   */
  readonly role?: 'filter' | 'action';
  /** Settings for rules without this field. A step without a default is omitted from such rules. */
  readonly default?: Settings;
  /**
   * Reads the field, once for each rule file. Any error in the field is reported with its line, and then no rule
   * starts.
   */
  read(field: RuleField): Settings;
  /** Creates the running step, each time the rule starts. A function is enough for a step that passes no message on. */
  compile(settings: Settings, context: RuleContext): RuleNode | ((message: RuleMessage) => void | Promise<void>);
}

/** Steps by the name of their field. */
export type RuleSteps = Readonly<Record<string, RuleStep>>;

/**
 * One field of a rule file, as a step reads it. `what` describes the expected value for error messages, such as
 * `'the name of a file'`. If the value is invalid, a method reports the error and returns a placeholder, so a step
 * needs no checks of its own.
 */
export interface RuleField {
  /** An expression that returns true or false. Any other result fails the message. */
  condition(what: string): RuleValue<boolean>;
  /** An expression. */
  expression(what: string): RuleValue;
  /** A string that may contain `{expressions}`. `escape` is applied to the result of each. */
  text(what: string, escape?: (text: string) => string): RuleValue<string>;
  /** A topic that may contain `{expressions}`. Each of them becomes one segment. A rule may not publish to itself. */
  topic(
    what: string,
    options?: {
      /** Whether the step publishes to the topic. */
      readonly isPublished: boolean;
    },
  ): RuleValue<string>;
  /** A value made of maps, lists, numbers, true, false and null. Each string in it is an expression. */
  value(): RuleValue;
  /** An integer of at least 1. */
  count(what: string): number;
  /** A time such as `500ms`, `30s`, `5m`, `1h` or `1d`, in milliseconds. */
  duration(what: string): number;
  /** A string without expressions. Its placeholder is the empty string. */
  literal(what: string): string;
  /** One of these words, in any letter case. */
  choice<Word extends string>(words: readonly [Word, ...Word[]]): Word;
  /** True for a map, so that a field can have a short and a long form. */
  readonly isMap: boolean;
  /** The fields of a map with arbitrary names. */
  entries(what: string): readonly (readonly [name: string, field: RuleField])[];
  /** The items of a list. Anything else counts as a list with one item. */
  items(what: string): readonly RuleField[];
  /** The same field, with additional variables for its expressions. Their values are in `variables` of the message. */
  withVariables(names: readonly string[]): RuleField;
  /** True if the name is a valid variable name that is not in use yet. */
  isFreeName(name: string): boolean;
  /** A map with these fields and no others. */
  fields(what: string, names: readonly string[]): RuleFieldMap;
  /** Reports an error in this field, with the expected and the actual value. */
  refuse(expected: string, found: string): void;
}

/** The fields of a map in a rule file. */
export interface RuleFieldMap {
  /** A field that must exist. If it is missing, reading it reports that. */
  required(name: string): RuleField;
  /** A field that may be missing. */
  optional(name: string): RuleField | undefined;
}

/** What a running step can use. */
export interface RuleContext {
  /** The name of the rule. */
  readonly rule: string;
  readonly bus: BusApi;
  readonly clock: Clock;
  /** Cancelled when the rule has stopped and no longer waits for its steps. */
  readonly cancel: CancelToken;
  /** The rule's field `key`. */
  readonly key: RuleValue<string> | undefined;
  /** The rule's field `select`. */
  readonly select: RuleValue | undefined;
  readonly counters: RuleCounters;
  /** The path of an action in its rule, such as `to` or `steps.2`. */
  readonly step?: string;
  /** The services of the node that the built-in actions use. */
  readonly services?: RuleServices | undefined;
}

/** Counters of one rule at this node. `in` = `filtered` + `throttled` + `held` + `late` + `failed` + `out`. */
export interface RuleCounters {
  /** Events that this node got. Other nodes with the same rule count their own. */
  in: number;
  /** Events for which `where` is true. */
  matched: number;
  /** Events that `every` held back. */
  throttled: number;
  /** Events that the rule published. */
  published: number;
  /** Published events that had no subscribers. */
  unheard: number;
  /** Commands that were sent to devices. */
  commands: number;
  /** Commands that a device carried out. */
  answered: number;
  /** Actions that were retried. */
  retried: number;
  /** Messages of `notify` that its repeat limit held back, and commands that are outdated or left to an edge. */
  suppressed: number;
  /** Events for which an expression failed. In a stateless rule, also those for which an action failed. */
  failed: number;
  /** Events that this node's queue dropped, or that were lost on their way to this node. */
  lost: number;
  /** Events that `where` or a filter of the program did not pass. */
  filtered: number;
  /** Events that went into a window or an alarm without an output. */
  held: number;
  /**
   * Events whose condition was unknown because a field was missing. With an alarm they also count as `held`, and
   * otherwise as `filtered`.
   */
  unknown?: number;
  /** Events whose `time` was too old, and readings that were older than the last one of their alarm. */
  late: number;
  /** Events that produced an output immediately. */
  out: number;
  /** Outputs caused by timers, and by users who acknowledge or clear alarms. */
  fired: number;
  /** Actions that failed, and expressions that failed outside of an event. */
  actionsFailed: number;
  /** Failed actions that were stored as dead letters. */
  deadLettered?: number;
  /** Failed actions whose dead letter could not be stored. */
  abandoned?: number;
  /** Events whose `time` was more than a minute ahead. The current time was used instead. */
  future: number;
  /** Events from a clock that was reset. The current time was used instead. */
  behind?: number;
  /** Events that did not fit into the list of `collect` or `distinct`. */
  truncated: number;
  /** Idle keys that were evicted to make space for new ones. */
  forgotten: number;
  /** Keys whose state was reset, because the rule was changed incompatibly. */
  reset: number;
  /** Events that were dropped during the suspension of a tenant, or during a pause in a cluster without data. */
  paused: number;
}

/** What a program adds to the language of rules. */
export interface RuleExtensions {
  /** Steps by the name of their field. */
  readonly steps?: RuleSteps;
  /** Functions for expressions. */
  readonly functions?: RuleFunctions;
  /**
   * Maximum number of evaluation steps that a rule's expressions may take without yielding to the event loop. An
   * evaluation that yields may take 100 times as many in total. An event that exceeds either limit fails with
   * `too-large`. The default of 2,000,000 is meant to keep each event loop turn below 100 ms.
   */
  readonly expressionStepsMax?: number | undefined;
}
