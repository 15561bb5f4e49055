import { findSettings, readVariable } from '../../config/settings.js';
import type { Terminal } from '../../host/commands/terminal.js';
import { configFields, flagFields } from '../config-fields.js';

/** No file of a project has it, and the nodes need the same one as the apply. */
const keptVariable = 'SCALEBUS_CODE_KEY';

/**
 * The terminal without the variables that set a field of a node, which it names in a note. They win over the files, and may be meant for another
 * cluster. A node of the project would then join that one, which would get the sample accounts and devices.
 */
export function withoutNodeVariables(terminal: Terminal): Terminal {
  const ignored = findSettings({ ...flagFields.shape, ...configFields.shape })
    .flatMap(({ field }) => field.traits.variable ?? [])
    .filter((name) => name !== keptVariable && readVariable(terminal.env, name) !== undefined);
  if (ignored.length === 0) return terminal;
  terminal.note(
    `dev takes the settings of its nodes only from their files, and ignores ${ignored.toSorted().join(', ')}`,
  );
  return {
    ...terminal,
    env: Object.fromEntries(Object.entries(terminal.env).filter(([name]) => !ignored.includes(name))),
  };
}
