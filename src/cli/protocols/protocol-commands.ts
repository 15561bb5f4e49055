import type { Command } from 'commander';
import { stringify } from 'yaml';
import { optionError } from '../../core/option-checks.js';
import { readyProfiles } from '../../features/devices/profiles/ready-profiles.js';
import { CommandFailure, exitCodes } from '../exit-code.js';
import type { Terminal } from '../terminal.js';
import type { TrialFlags, TrialStep } from './try-protocol.js';

/** Adds `scalebus protocol …` and `scalebus product …`. They need no node. */
export function addProtocolCommands(program: Command, terminal: Terminal): void {
  const steps: TrialStep[] = [];
  const inOrder = (flag: TrialStep['flag']) => (text: string) => steps.push({ flag, text });
  const protocol = program.command('protocol').description('try device protocols and profiles, without a node');
  protocol
    .command('try <protocol>')
    .description('show what a module, a profile or an included protocol makes of messages')
    .option('--topic <TOPIC>', 'topic of the messages that follow; can be repeated', inOrder('topic'))
    .option('--hex <BYTES>', 'a message, such as "aa 01 ff"; can be repeated', inOrder('hex'))
    .option('--text <TEXT>', 'a message as text; can be repeated', inOrder('text'))
    .option('--base64 <BYTES>', 'a message in Base64; can be repeated', inOrder('base64'))
    .option('--command <NAME>', 'then show the message of this command')
    .option('--input <VALUE>', 'input of the command, JSON or a text')
    .option('--device <PRODUCT/ID>', 'device of the command; default that of the last message')
    .option('--product <FILE>', 'also check the values against this model')
    .option('--json', 'print JSON lines')
    .action(async (source: string, flags: TrialFlags) => {
      const { tryProtocol } = await import('./try-protocol.js');
      if (!(await tryProtocol(source, steps, flags, terminal))) throw new CommandFailure(exitCodes.failed);
    });
  protocol
    .command('show <name>')
    .description('print an included profile, as a start for your own')
    .action((name: string) => {
      const text = readyProfiles.get(name);
      if (text === undefined) throw optionError('the profile', `give ${[...readyProfiles.keys()].join(', ')}`, name);
      terminal.line(text.trimEnd());
    });
  program
    .command('product')
    .description('read the models of products, without a node')
    .command('show <file>')
    .description('check a model of scalebus, JetLinks, Aliyun or DTDL, and print it as a resource')
    .action(async (file: string) => {
      const models = await (await import('../../features/devices/products/product-files.js')).readProductFiles([file]);
      terminal.line(
        models
          .map((model) => stringify({ kind: 'product', ...model }))
          .join('---\n')
          .trimEnd(),
      );
    });
}
