import type { loadDocumentKinds } from '../../src/cli/file-schemas.js';
import type { Field } from '../../src/config/field.js';
import { loadDescribed } from '../described-fields.js';
import { describeField, listRows, withDefault } from '../option-tables.js';
import { toCode, toMarkdownTable } from './markdown-table.js';

/** The declarations that are no kind of resource: what the table calls each, its file, and its export. */
const declarations = [
  ['node', 'src/node/options/node-fields.ts', 'nodeFields'],
  ['console', 'src/console/console-options.ts', 'consoleFields'],
  ['consumer', 'src/state/streams/options.ts', 'consumerFields'],
  ['job', 'src/features/jobs/options.ts', 'jobFields'],
  ['`startRules`', 'src/features/rules/runner-options.ts', 'runnerFields'],
] as const;

/** Most options of these kinds are limits, so the page links to their own tables. */
const linkedKinds = new Set(['mqtt-broker', 'mqtt-gateway']);

/** The options whose names say that they are limits. */
export async function createLimitOptionTable(): Promise<string> {
  const [schemas, ...modules] = await loadDescribed([
    'src/cli/file-schemas.ts',
    ...declarations.map(([, file]) => file),
  ]);
  const kinds = await (schemas as { readonly loadDocumentKinds: typeof loadDocumentKinds }).loadDocumentKinds();
  const owners = [
    ...declarations.map(([owner, , name], index) => [owner, modules[index]?.[name] as Field] as const),
    ...[...kinds]
      .filter(([kind]) => !linkedKinds.has(kind))
      .map(([kind, { fields }]) => [toCode(kind), fields] as const),
  ];
  const rows = owners.flatMap(([owner, group]) =>
    listRows(group, '')
      .filter(({ name }) => isLimit(name) && (owner === '`account`' || !name.includes('quotas.')))
      .map(({ name, field }) => {
        const { fallback, meaning } = describeField(field);
        return [owner, toCode(name), withDefault(meaning, fallback)];
      }),
  );
  return toMarkdownTable(['of', 'option', 'description'], rows);
}

/** The longest pause between retries and the time to stay awake refuse and drop nothing. */
function isLimit(name: string): boolean {
  return /Max[^.]*$/.test(name) && !/backoffMax|awakeMax|resendMax/.test(name);
}
