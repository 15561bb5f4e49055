import { ClusterError } from '../../base/errors.ts';
import { checkFunction, checkInteger, optionError } from '../../base/option-checks.ts';
import { isWellFormed, utf8Length } from '../../base/text.ts';
import { roleNameBytesMax } from './machine/placement-wire.ts';
import type { PlacementRole } from './api.ts';
import { internalKeyPrefix } from './stored-responses.ts';
import { isValidSlotCount, slotsMax } from './placement-rows.ts';

/**
 * Validates what a module passes to `Placement.join`: the definition of a role, which is one kind of keys, such as the
 * objects of one type. Throws `invalid-options`.
 */
export function checkRole(role: PlacementRole): void {
  const { name, format = 1, slots = 1, copies = 2 } = role;
  const nameBytes = utf8Length(name);
  if (nameBytes === 0 || !isWellFormed(name) || nameBytes > roleNameBytesMax) {
    throw optionError('name', `give 1 to ${roleNameBytesMax} bytes of UTF-8`, name);
  }
  checkInteger('format', format, 1, formatMax);
  if (!isValidSlotCount(slots)) throw optionError('slots', `give a power of two up to ${slotsMax}`, slots);
  checkInteger('copies', copies, 1, 3);
  if ((role.strict ?? false) !== false && (copies === 1 || role.lease === false)) {
    throw optionError(
      'strict',
      'it needs two replicas and a lease: remove `copies: 1` and `lease: false`',
      role.strict,
    );
  }
  if (role.confirmAlone === false && copies === 1) throw optionError('confirmAlone', 'it needs two replicas', false);
  checkFunction('handle', Reflect.get(role, 'handle'));
}

/**
 * Validates a key that a module calls or writes. A leading zero character is reserved for placement's own records.
 * Throws `invalid-value`.
 */
export function checkKey(key: string): void {
  // A UTF-16 unit has at most three bytes of UTF-8.
  const isShort = key.length * 3 <= keyBytesMax || utf8Length(key) <= keyBytesMax;
  if (key.length > 0 && isShort && isWellFormed(key) && key[0] !== internalKeyPrefix) return;
  throw new ClusterError(
    'invalid-value',
    `a key has 1 to ${keyBytesMax} bytes of valid UTF-8, and does not begin with a zero character`,
  );
}

const formatMax = 1_000_000;
/**
 * Max size of a key. It is below the wire limit, because placement stores the responses to resendable calls under the
 * same key with a prefix.
 */
const keyBytesMax = 4000;
