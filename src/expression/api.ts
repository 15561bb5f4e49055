/** A message on its way through a rule: a value with the topic that it came on. Steps share it, so it is read-only. */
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
  /** What the rule reads of the device of the event: `labels`, `settings`, `wanted` and `latest`. */
  readonly facts?: Readonly<Record<string, unknown>> | undefined;
  /** Rules with state give each output an id. If an action is repeated after a failure, it gets the same one. */
  readonly id?: string;
  /** What a rule with state publishes. `RuleContext.select` returns it. */
  readonly output?: unknown;
}

/**
 * Functions for the expressions of rules, by name. They get and return plain data: strings, numbers, booleans, null, arrays and objects. They
 * MUST return at once, without a promise, and MUST declare all parameters without defaults, because the number of parameters is checked.
 */
export type RuleFunctions = Readonly<Record<string, (...values: never[]) => unknown>>;

/** Computes a value from a message. Throws `handler-failed` if the message lacks something that the expression needs. */
export type RuleValue<T = unknown> = (message: RuleMessage) => T;

/** A position in a file. */
export interface TextPlace {
  readonly line: number;
  readonly column: number;
}

/** A text of a file that knows the position of each of its characters. */
export interface PlacedText {
  readonly text: string;
  /** The position of the character at `offset`. Where the form of the text hides it, the position where the text begins. */
  place(offset: number): TextPlace;
}

/** Takes a fault. Reading goes on after it, so that a person sees all faults at once. */
export type ReportFault = (place: TextPlace, expected: string, found: string) => void;

/** Gives expressions their `nowMs`. */
export interface WallClock {
  wallMs(): number;
}

/** Decides when an expression is compiled. The result is `undefined` for a wrong expression that was compiled at once. */
export interface CompileLater {
  add<T>(textLength: number, compile: () => RuleValue<T> | undefined): RuleValue<T> | undefined;
}
