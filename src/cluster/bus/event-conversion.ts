/**
 * Lets a typed event of `defineEvent` hook into code that reads events. Its *conversion* validates the value against
 * the schema and fills in the captures. The reader applies it to each event, so that an invalid value can be reported
 * without ending the Observable or the stream read.
 */
import type { BusEvent } from './api.ts';

/**
 * Converts an event to the form that the application receives. Throws for a value that the application must not get.
 */
export type EventConversion = (event: BusEvent) => BusEvent;

/**
 * The option with which `defineEvent` passes its conversion to `observe`, to a stream read and to a consumer. The
 * symbol is global, because the definition may come from `scalebus/browser`, which is a second copy of that code.
 */
export const conversionKey: unique symbol = Symbol.for('scalebus.conversion');

export function findConversion(options: object): EventConversion | undefined {
  return Reflect.get(options, conversionKey);
}

/** The gap that a stream read reports for an event whose value fails the schema. */
export interface RefusedEvent {
  /** The sequence of the event; `to` is the next sequence. */
  readonly from: number;
  readonly to: number;
  readonly reason: 'invalid';
  /** The schema's error message. */
  readonly message: string;
}

/**
 * The property that marks the error of a typed event that could not be published, so that a handler which lets it escape
 * does not blame its client. It is global for the same reason as `conversionKey`.
 */
export const invalidEventKey: unique symbol = Symbol.for('scalebus.invalidEvent');

/** The property that marks the error of a received event that fails the schema, so that the log does not blame the handler. */
export const refusedEventKey: unique symbol = Symbol.for('scalebus.refusedEvent');

/** The header of a typed event that has a version. Its value is the version, a space, and the `pattern` of the event. */
export const versionHeader = 'scalebus-version';

/** The option with which `defineEvent` passes a `ReceiverVersion` to a subscription or to the reader of a stream. */
export const receiverKey: unique symbol = Symbol.for('scalebus.receiver');

/** What the definition of a receiver says about versions. */
export interface ReceiverVersion {
  /** The topic of the definition, with `*` for each placeholder. */
  readonly pattern: string;
  readonly version: string | undefined;
}
