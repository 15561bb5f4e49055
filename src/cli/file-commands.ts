import { choice, fields, list, path } from '../config/kinds.ts';
import { ClusterError } from '../base/errors.ts';
import { defineLocalCommand } from '../host/commands/command.ts';
import { CommandFailure, exitCodes } from '../host/commands/exit-code.ts';
import { json } from '../host/operations/inputs.ts';
import { loadExtensions } from './load-extensions.ts';

const fileTypes = ['config', 'resources', 'rule', 'product', 'profile'] as const;

/** `scalebus schema` and `scalebus check`. */
export const fileCommands = [
  defineLocalCommand({
    usage: 'schema [type]',
    summary: `print the JSON Schema of a file for editors: ${fileTypes.join(', ')}; without a type, all of them`,
    // `whyNoEndpoint` documents why the command has no endpoint in the HTTP API.
    whyNoEndpoint: 'It needs no node.',
    run: async ({ terminal }, { type }) => {
      if (type !== undefined && !fileTypes.some((known) => known === type)) {
        throw new ClusterError('invalid-options', `there is no schema ${type}; give one of ${fileTypes.join(', ')}`);
      }
      const schemas = await (await import('./packed-schemas.ts')).readPackedSchemas();
      for (const line of JSON.stringify(type === undefined ? schemas : schemas[type], undefined, 2).split('\n')) {
        terminal.line(line);
      }
    },
  }),
  defineLocalCommand({
    usage: 'check <files...>',
    summary: 'check config files, resources, rules, products and profiles without a node',
    flags: fields({
      as: choice(fileTypes, { flag: '--as <TYPE>', about: 'file type; detected from the fields by default' }),
      load: list(path(), {
        defaultValue: [],
        flag: '--load <FILE>',
        about: 'module with steps and functions of rules; can be repeated',
      }),
      json,
    }),
    whyNoEndpoint: 'It needs no node.',
    run: async ({ print }, { files, as, load }) => {
      const { checkFile } = await import('./check-files.ts');
      const extensions = await loadExtensions(load);
      let hasErrors = false;
      for (const file of files) {
        const report = await checkFile(file, as, extensions);
        const { type, faults, warnings } = report;
        hasErrors ||= faults.length > 0;
        print(
          report,
          faults.length > 0 ? faults : [...warnings.map((line) => `warning: ${line}`), `${file}: ok (${type})`],
        );
      }
      if (hasErrors) throw new CommandFailure(exitCodes.usage);
    },
  }),
];
