import { ClusterError } from '../base/errors.ts';
import { optionError } from '../base/option-checks.ts';
import { findSimilarName } from './similar-names.ts';

/**
 * Refuses an unknown option, in the words of `methodOptions`. It is for names that are only known at run time, and for
 * the code that browsers load, which cannot afford the size of the declared fields.
 */
export function checkOptionNames(options: unknown, names: ReadonlySet<string>, method: string): void {
  const known = [...names];
  if (typeof options !== 'object' || options === null || Array.isArray(options)) {
    throw optionError(`the options of ${method}`, `give an object of ${known.join(', ')}`, options);
  }
  for (const name in options) {
    if (names.has(name)) continue;
    const similar = findSimilarName(name, known);
    const advice = `${similar === undefined ? '' : `did you mean ${similar}? Or `}give ${known.join(', ')}`;
    throw new ClusterError('invalid-options', `${method} takes no option ${name}; ${advice}`);
  }
}
