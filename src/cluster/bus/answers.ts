import type { ClusterError } from '../../base/errors.js';

/** A request as it goes to one node. */
export interface BusRequest {
  readonly topic: string;
  readonly value: unknown;
  /** See `packedOption`. */
  readonly packed?: Uint8Array | undefined;
  readonly headers: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
  /** Groups in which this node was chosen to answer. */
  readonly groups: readonly string[];
  /** Whether responders outside groups should answer as well. */
  readonly plain: boolean;
  readonly key: string;
  /** It runs no handler, and only asks whether a responder has the topic: an end without an error says yes. See `hasTopic`. */
  readonly isQuestion?: boolean;
}

/**
 * An option of `respond` for scalebus itself: a function that says whether the responder has a topic of its pattern now.
 * Other nodes ask that before they send a request. So a request that no node has taken has certainly not run, even if a
 * node stands still, and the topics need no rows in the interest table.
 */
export const hasTopic: unique symbol = Symbol.for('scalebus.hasTopic');

/** Receives the answers of one source. */
export interface AnswerSink {
  onAnswer(value: unknown, headers: Readonly<Record<string, string>>): void;
  /** Called exactly once, last, with an error if the source failed. MAY be called before `ask` returns. */
  onEnd(error: ClusterError | undefined): void;
}

/** One request in progress at one source. */
export interface AnswerSource {
  /** Allows more answers. */
  request(count: number): void;
  /** Stops the source; the sink is not called any more. */
  cancel(): void;
}

/** The source of a request that was over before it began. */
export const noAnswers: AnswerSource = { request: () => undefined, cancel: () => undefined };

/** Answers that a source may send before it is asked for more. */
export const answerCredit = 16;
