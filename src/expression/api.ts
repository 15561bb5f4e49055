/**
 * The types that rules and bridges share with the compiler of their expressions, such as `value.temperature > 80`.
 * Expressions are written in CEL, the Common Expression Language, and each is compiled to a function of a message.
 */

/**
 * A message on its way through a rule: a value with the topic that it came on. All steps (actions and choices) of the
 * rule share it, so it is read-only.
 */
export interface RuleMessage {
  readonly topic: string;
  readonly value: unknown;
  readonly headers: Readonly<Record<string, string>>;
  /** The node that published the event. */
  readonly source: string;
  /** The names that the rule's pattern captured, unescaped. */
  readonly captures: Readonly<Record<string, string>>;
  /** Further names that expressions know, such as `key`, `previous` and the aggregates of a window. */
  readonly variables?: Readonly<Record<string, unknown>> | undefined;
  /**
   * The attributes of the event's device that the rule reads: `labels`, `settings`, `wanted` (the desired state) and
   * `latest`.
   */
  readonly facts?: Readonly<Record<string, unknown>> | undefined;
  /** Rules with state give each output an id. If an action is repeated after a failure, it gets the same one. */
  readonly id?: string;
  /** The value that a rule with state publishes. `RuleContext.select` returns it. */
  readonly output?: unknown;
}

/**
 * Functions for the expressions of rules, by name. They get and return plain data: strings, numbers, booleans, null,
 * arrays and objects. They MUST be synchronous, and MUST declare all parameters without defaults, because the number of
 * parameters is checked.
 */
export type RuleFunctions = Readonly<Record<string, (...values: never[]) => unknown>>;

/**
 * Computes a value from a message. Throws `handler-failed` if the message is missing something that the expression
 * needs.
 */
export type RuleValue<T = unknown> = (message: RuleMessage) => T;

/** A position in a file. */
export interface SourcePosition {
  readonly line: number;
  readonly column: number;
}

/** A string from a file, with the source position of each of its characters. */
export interface SourceText {
  readonly text: string;
  /**
   * Returns the position of the character at `offset`, or the start of the string if its notation does not allow an
   * exact position.
   */
  place(offset: number): SourcePosition;
}

/** Reports an error in a file. Parsing continues afterwards, so that the user sees all errors together. */
export type ReportError = (place: SourcePosition, expected: string, found: string) => void;

/** The source of `nowMs` in expressions. */
export interface WallClock {
  wallMs(): number;
}

/**
 * Lets a large rule compile its expressions in time slices, so that it does not block the event loop. `add` either
 * calls `compile` immediately or defers it. It returns `undefined` for an invalid expression that was compiled
 * immediately.
 */
export interface CompileLater {
  add<T>(textLength: number, compile: () => RuleValue<T> | undefined): RuleValue<T> | undefined;
}
