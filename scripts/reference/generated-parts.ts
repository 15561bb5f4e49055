/** The generated parts of the reference, other than tables of options. Each stands between `<!-- generated NAME -->` and `<!-- end -->`. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import {
  createCommandList,
  createCommandSections,
  createCommonFlagTable,
  createNodeSettingTable,
} from './command-tables.ts';
import { createErrorTable } from './error-table.ts';
import { budgetsPage, fillLimitNumbers, limitsPage } from './limit-numbers.ts';
import { metricTables } from './metric-tables.ts';

const parts: Readonly<Record<string, Readonly<Record<string, () => string | Promise<string>>>>> = {
  'docs/reference/commands.md': {
    list: createCommandList,
    'common-flags': createCommonFlagTable,
    'node-settings': createNodeSettingTable,
    commands: createCommandSections,
  },
  'docs/reference/errors.md': { codes: createErrorTable },
  [limitsPage]: {},
  [budgetsPage]: {},
  'docs/reference/metrics.md': metricTables,
};

/** The pages that have such parts. */
export const pagesWithParts = Object.keys(parts);

/** The text that such a page should have. Throws if the mark of a part is missing. */
export async function fillParts(path: string): Promise<string> {
  let text = readFileSync(path, 'utf8');
  for (const [name, create] of Object.entries(parts[path] ?? {})) {
    const marked = new RegExp(`(?<=^<!-- generated ${name} -->\n)[^]*?(?=^<!-- end -->)`, 'm');
    assert.ok(marked.test(text), `${path} has no part ${name}`);
    const part = await create();
    text = text.replace(marked, () => `${part}\n`);
  }
  return path === limitsPage || path === budgetsPage ? fillLimitNumbers(text) : text;
}
