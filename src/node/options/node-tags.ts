import { ClusterError } from '../../core/errors.js';
import { findTextsFault } from '../../core/option-checks.js';

/** Names of tags with facts about the host begin with this. */
export const hostTagPrefix = 'host.';

/** Most tags of a node. Every service of the node carries them, so a few short ones are best. */
const tagsMax = 32;

/** Checks the option `tags`. Throws `invalid-options`. */
export function checkTags(tags: Readonly<Record<string, string>>): Readonly<Record<string, string>> {
  const fault = findTextsFault('option tags', tags);
  if (fault !== undefined) throw fault;
  const entries = Object.entries(tags);
  const wrong = entries.find(([name, value]) => !/^[\w.-]{1,64}$/.test(name) || value.length > 256);
  if (wrong === undefined && entries.length <= tagsMax) return tags;
  const found = wrong === undefined ? `${entries.length} tags` : JSON.stringify(wrong[0]);
  throw new ClusterError(
    'invalid-options',
    `option tags has ${found}: give at most ${tagsMax} tags with names of 1 to 64 letters, digits, ".", "_" or "-" and values of at most 256 characters`,
  );
}
