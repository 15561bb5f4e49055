/** The options of calls and registrations. Their types, checks and hover texts are derived from these fields. */
import type { CancelToken } from '../../base/cancel.ts';
import type { Given } from '../../config/field.ts';
import { callback, choice, count, duration, either, having, map, text, withMethods } from '../../config/kinds.ts';
import { methodOptions, signal } from '../../config/method-options.ts';
import type { HeldItems } from '../access/held-items.ts';
import { type Candidate, strategies, type Strategy } from './machine/balance.ts';

/** One instance that can be called, as a custom `select` function sees it. */
export interface SelectCandidate extends Candidate {
  readonly instanceId: string;
  readonly tags: Readonly<Record<string, string>>;
}

/** Chooses one of the candidates, of which there is at least one. `undefined` means none of them: the call fails. */
export type CustomSelect = (candidates: readonly SelectCandidate[]) => SelectCandidate | undefined;

/** How the instance for a call is chosen: by a built-in strategy or by a function. */
export type Select = Strategy | CustomSelect;

/** Returns the string that identifies the user of a call. `meta` has the strings of its request context. */
export type KeyScope = (
  call: Readonly<Record<'meta' | 'headers', Readonly<Record<string, string>>>>,
) => string | undefined;

export const selectField = either([
  choice(strategies.filter((name) => name !== 'rendezvous')),
  choice(['rendezvous'], { isOld: true }),
  callback<CustomSelect>(),
]);

export const timeoutField = duration({ min: 0, max: Infinity, hasFractions: true });

/** A number of items. RSocket's REQUEST_N has 31 bits. */
export const creditField = count({ max: 0x7fff_ffff });

/** A semantic version. Only its start is checked. */
const versionField = text({ pattern: /^\d+\.\d+\.\d+/, max: 64, expected: "a semantic version such as '1.0.0'" });

const anyString = text({ min: 0 });

const sharedFields = {
  /**
   * Time until the call fails with `deadline-exceeded`; `timeoutMs: Infinity` for no deadline. A call inside a handler
   * never gets more time than that handler has left. @defaultValue the client's; none for a stream or a channel
   */
  timeoutMs: timeoutField,
  /** Cancels the call when it is aborted. One signal may serve any number of calls. */
  signal: signal(),
  /** String headers for the handler (`context.headers`). At most 64, and 8 KiB together. */
  headers: map(anyString),
  /** Calls only the node of this name. */
  node: anyString,
};

const routingFields = {
  /** How the instance is chosen. @defaultValue the client's */
  select: selectField,
  /** For `select: 'by-key'`: calls with the same key go to the same node. */
  key: anyString,
  /** Calls only instances with this id. */
  instanceId: anyString,
  /** Calls only instances that have all of these tags. */
  tags: map(anyString),
};

export const keyLengthMax = 255;

const keyFields = {
  /**
   * A repeated call with this key gets the response of the first, and the handler does not run again. 1 to 255
   * characters, only for the kind `call`. The cluster needs a registry.
   */
  idempotencyKey: text({ max: keyLengthMax }),
};

export const callOptions = methodOptions({ ...sharedFields, ...routingFields, ...keyFields });

export const streamOptions = methodOptions({
  ...sharedFields,
  ...routingFields,
  /**
   * Items that the other side may send before this side has read them. More is faster over long distances and takes
   * more memory.
   * @defaultValue 64
   */
  credit: creditField,
});

export const invokeOptions = methodOptions({
  ...sharedFields,
  ...keyFields,
  /** The version of the contract that the input is written for. Only instances that satisfy it are called. @defaultValue any */
  version: versionField,
  /** Cancels the call, like `signal`. */
  cancel: withMethods<CancelToken>('a CancelToken, or an AbortSignal as signal', ['listen']),
  /** @internal Charges the memory of a stream's buffered items to the authenticated client that reads them. */
  holdItems: having(callback<() => HeldItems | undefined>(), { isOld: true }),
});

export const registerOptions = methodOptions({
  /** Name of this instance. Needed when one node serves the same contract twice. */
  id: text({ defaultValue: 'default' }),
  /** Labels that callers can select by, such as `{ zone: 'north' }`; at most 64. @defaultValue none */
  tags: map(anyString),
  /** How long the response to a call with an idempotency key is stored, from a second to 30 days. */
  keepAnswersMs: duration({ min: '1s', max: '30d', defaultValue: '24h' }),
  /**
   * Returns the scope of a call's idempotency key, such as its user. If it returns no string, a retry needs the same
   * headers and the same `meta`, the strings of its request context.
   */
  keyScope: callback<KeyScope>(),
  /** Stops the registration when it is aborted. */
  signal: signal(),
});

/** Options of `register`. */
export interface RegisterOptions extends Given<typeof registerOptions> {}
