import { choice, fields } from '../../config/kinds.ts';
import { defineLocalCommand } from '../../host/commands/command.ts';
import { flag } from '../../host/operations/inputs.ts';

/** `scalebus init` and `scalebus dev`. Both work in the current directory. */
export const projectCommands = [
  defineLocalCommand({
    usage: 'init',
    summary: 'create a runnable device platform in this directory, without overwriting files',
    flags: fields({
      nodes: flag(
        '--nodes <N>',
        'number of nodes; 3 keep three replicas of all data',
        choice([1, 3], { defaultValue: 1 }),
      ),
    }),
    // `whyNoEndpoint` documents why the command has no endpoint in the HTTP API.
    whyNoEndpoint: 'It needs no node.',
    run: async ({ terminal }, { nodes }) => {
      const { initProject } = await import('./init-project.ts');
      for (const line of initProject('.', nodes)) terminal.line(line);
    },
  }),
  defineLocalCommand({
    usage: 'dev',
    summary: 'run this project with simulated devices, and apply files as you save them',
    whyNoEndpoint: 'It starts nodes on this machine.',
    run: async ({ terminal }) => (await import('./run-dev.ts')).runDev(terminal),
  }),
];
