import { fields, list } from '../config/kinds.ts';
import { simulateCommand } from '../features/devices/commands/simulate-command.ts';
import { createTryCommand } from '../features/rules/commands/try-command.ts';
import { defineCommand, defineLocalCommand } from '../host/commands/command.ts';
import { CommandFailure, exitCodes } from '../host/commands/exit-code.ts';
import { anyText, flag, json, toggle } from '../host/operations/inputs.ts';
import type { FeatureEntry } from '../host/operations/operation.ts';
import { createRegistryCommands, type WithRegistry } from '../state/registry/commands/registry-commands.ts';
import { readRegistryConfig } from '../state/registry/registry-config.ts';
import { fileCommands } from './file-commands.ts';
import { importCommands } from './import/import-commands.ts';
import { loadExtensions } from './load-extensions.ts';
import { accountCommands } from './login/account-commands.ts';
import { loginCommands } from './login/login-commands.ts';
import { findGuestSecurity } from './node-config.ts';
import { projectCommands } from './project/project-commands.ts';
import { showTop } from './top-command.ts';

/** Connects to a registry while `use` runs. */
const withRegistry: WithRegistry = async ({ terminal: { env }, readEnv: variable }, target, use) => {
  const { connectRegistry, connectStore } = await import('../node/connect-registry.ts');
  const { key = variable('SCALEBUS_KEY'), timeoutMs = 10_000, sessionMs = 10_000 } = target;
  const connection =
    'file' in target
      ? await connectStore({ timeoutMs, sessionMs, ...(await readRegistryConfig(target.file, env)) })
      : await connectRegistry({ address: target.address, timeoutMs, sessionMs, ...findGuestSecurity(env), key });
  try {
    await use(connection);
  } finally {
    await connection.stop();
  }
};

/**
 * The commands that no feature declares: those of the terminal itself, and those that need the config, modules or links
 * of a node.
 */
export const ownCommands: readonly FeatureEntry[] = [
  ...projectCommands,
  defineCommand({
    usage: 'top',
    summary: 'show members, links, subscriptions and topics with their rates, live',
    flags: fields({ once: flag('--once', 'print one sample and exit', toggle) }),
    run: (work, { once }) => showTop(work, once),
  }),
  defineLocalCommand({
    usage: 'doctor',
    summary: 'check whether this machine suits a node; takes the config file and variables of the node',
    flags: fields({
      config: flag('--config <FILE>', 'config file of the node'),
      listen: flag('--listen <HOST:PORT>', 'address of the node'),
      advertise: flag('--advertise <HOST:PORT>', 'address that other nodes use for the node'),
      seed: flag('--seed <HOST:PORT>', 'address of a running node; can be repeated', list(anyText)),
      data: flag('--data <DIR>', 'data directory of the node'),
      json,
    }),
    run: async ({ terminal }, flags) => {
      const { runDoctor } = await import('./doctor-command.ts');
      if (!(await runDoctor(flags, terminal, flags.json))) throw new CommandFailure(exitCodes.failed);
    },
  }),
  simulateCommand,
  ...fileCommands,
  ...importCommands,
  ...loginCommands,
  ...accountCommands,
  ...createRegistryCommands(withRegistry),
  // `scalebus rule try`, a dry run of a rule. The callback loads the extension modules and product models that the rule
  // needs.
  createTryCommand(async (modules, products) => {
    const { steps, functions } = await loadExtensions(modules);
    const models = await (await import('../features/devices/products/product-files.ts')).readProductFiles(products);
    return { steps, functions, findModel: (name) => models.find((model) => model.name === name) };
  }),
];
