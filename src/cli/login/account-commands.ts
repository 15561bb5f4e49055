import { fields, list } from '../../config/kinds.ts';
import { ClusterError } from '../../base/errors.ts';
import { defineCommand, defineGroup, defineNodeCommand } from '../../host/commands/command.ts';
import { anyText, flag } from '../../host/operations/inputs.ts';
import type { FeatureEntry } from '../../host/operations/operation.ts';
import { apply, diff } from '../../state/resources/api/resource-changes.ts';
import { permissionFlags } from './login-commands.ts';

/** The commands that set passwords. */
export const accountCommands: readonly FeatureEntry[] = [
  defineGroup('account', 'create accounts for the console and MQTT'),
  defineCommand({
    usage: 'account add <name>',
    summary: 'create an account; its password comes from a prompt or standard input',
    flags: fields({
      roles: flag('--role <NAME>', 'role to assign; can be repeated', list(anyText)),
      ...permissionFlags,
      devices: flag('--device <SELECTOR>', 'limit it to these devices, such as boiler/*', list(anyText)),
    }),
    run: async ({ terminal, call, print }, input) => {
      const password = await terminal.readSecret(`Password of ${input.name}`, 'new');
      // Escape `${`, which starts a variable in a document.
      const document = { kind: 'account', ...input, password: password.replaceAll('${', () => '$${') };
      const sources = [{ file: `account ${input.name}`, text: JSON.stringify(document) }];
      // `apply` would overwrite an existing account, so first check with `diff` that this one would be created.
      if ((await call(diff, sources))[0]?.action !== 'created') {
        throw new ClusterError('conflict', `the account ${input.name} exists: change it with scalebus get and apply`);
      }
      const result = await call(apply, sources);
      print(result, `account/${input.name} created`);
    },
  }),
  defineNodeCommand({
    usage: 'password',
    summary: 'change your own password; the old and the new one come from prompts or standard input',
    run: async (work) => {
      const old = await work.terminal.readSecret('Old password');
      await work.requestConsole('password', { old, password: await work.terminal.readSecret('New password', 'new') });
      work.terminal.note('the password is changed, and your tokens have ended; use scalebus login');
    },
  }),
];
