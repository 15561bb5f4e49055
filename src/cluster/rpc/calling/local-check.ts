import { findDataError } from '../../../base/data.ts';
import { errorText, withoutCode } from '../../../base/errors.ts';
import type { Logger } from '../../../base/logger.ts';
import { isHeavy } from '../../../base/heap-bytes.ts';
import type { Codec } from '../../../io/codec/api.ts';
import { toReceived } from '../../../io/codec/data-codec.ts';
import { findClassOf } from '../../../io/codec/register-class.ts';

/**
 * Warns about values that work only in local calls. These pass values by reference, class instances included, so a
 * program could call its own node for months and fail once another node serves the method. The first input and the
 * first response of each method are therefore encoded once, without being sent. With the option `checkValues`, every
 * value is encoded, and is converted or rejected as over a link.
 */
export class LocalCheck {
  readonly #name: string;
  readonly #codec: Codec;
  readonly #logger: Logger;
  readonly #isStrict: boolean;
  #isInputUnchecked: boolean;
  #isResponseUnchecked: boolean;

  /** `name` identifies the method in warnings. `isStrict` is the option `checkValues`. */
  constructor(name: string, codec: Codec, logger: Logger, isStrict: boolean) {
    this.#name = name;
    this.#codec = codec;
    this.#logger = logger;
    this.#isStrict = isStrict;
    this.#isInputUnchecked = !isStrict;
    this.#isResponseUnchecked = !isStrict;
  }

  /**
   * Returns the value for the receiver. With `checkValues`, it throws `invalid-value` for one that could not be sent.
   */
  passItem(value: unknown): unknown {
    if (!this.#isStrict) return value;
    this.#codec.encode(value);
    return toReceived(value);
  }

  /** Like `passItem`, and checks the first input for a warning. */
  passInput(value: unknown): unknown {
    if (!this.#isInputUnchecked) return this.passItem(value);
    this.#isInputUnchecked = false;
    this.#check('input', value);
    return value;
  }

  /** Like `passItem`, and checks the first response for a warning. */
  passResponse(value: unknown): unknown {
    if (!this.#isResponseUnchecked) return this.passItem(value);
    this.#isResponseUnchecked = false;
    this.#check('answer', value);
    return value;
  }

  #check(part: string, value: unknown): void {
    // Skip large values: a warning is not worth blocking the event loop.
    if (value === undefined || isHeavy(value)) return;
    try {
      this.#codec.encode(value);
    } catch (error) {
      const reason = withoutCode(errorText(error));
      const text = 'a call inside this node has a value that other nodes cannot get; use plain data';
      this.#logger.warn(text, { method: this.#name, part, why: reason });
      return;
    }
    // The value can be encoded, but instances of unregistered classes would arrive as plain objects.
    const dataError = findDataError(value, (instance) => findClassOf(instance)?.encode(instance) ?? instance);
    if (dataError === undefined) return;
    const text =
      'a call inside this node passes an instance that other nodes get as plain data; use plainData or registerClass';
    this.#logger.warn(text, { method: this.#name, part, at: dataError.path === '' ? 'the value' : dataError.path });
  }
}
