import { Command, CommanderError } from 'commander';
import { ClusterError } from '../base/errors.ts';
import { findSettings, type Flags, isRepeated } from '../config/settings.ts';
import { configFields, flagFields } from './config-fields.ts';
import { toJson } from '../base/plain-json.ts';
import { packageVersion } from '../base/version.ts';
import { CommandFailure, exitCodeOf, exitCodes } from '../host/commands/exit-code.ts';
import type { Terminal } from '../host/commands/terminal.ts';
import { isSupervised } from '../io/transport/socket-listening.ts';
import { connectGuest } from '../node/guests/connect-guest.ts';
import type { CommandContext } from './command-work.ts';
import { nodeFlagSections, sortIntoSections } from './help-sections.ts';
import { runNode } from './node-command.ts';
import { type NodeConfig, resolveNodeConfig } from './node-config.ts';

/** The command line: takes arguments and returns the exit code. */
export interface Program {
  run(args: readonly string[]): Promise<number>;
}

const examples = `
Examples:
  scalebus init                  # create a project in this directory
  scalebus dev                   # run it with simulated devices
  scalebus sub '/device/**'      # print the events of all devices
  scalebus apply -f rules.yaml   # apply resources to the cluster
  scalebus device --help         # list the subcommands of a command`;

const nodeExamples = `
Examples:
  scalebus node --name one --data ./one --registry
  scalebus node --name two --seed 127.0.0.1:7700
  scalebus node --mqtt 127.0.0.1:1883 --http 127.0.0.1:7780
  scalebus node --config node.yaml`;

const exitCodeHelp = `
Exit codes: 0 done; 1 failed; 2 usage error, nothing was tried; 3 nothing serves or answers the request;
4 timeout, the work may have been done; 5 the connection or login failed, a permission is missing, a name or
address is taken, or the cluster refuses for now, as with an unsafe drain or an incomplete backup;
130 interrupted before the end.

Commands with the flag --node connect to a running node: --node HOST:PORT, or SCALEBUS_NODE, or the first
node of the current directory's project on ports 7700 to 7715 of this machine. After "scalebus login",
or with SCALEBUS_TOKEN, they go to a console and need no key.`;

/** Creates the command line for a terminal. */
export function createProgram(terminal: Terminal, connect: CommandContext['connect'] = connectGuest): Program {
  return {
    run: async (args) => {
      const program = await buildCommands({ terminal, connect }, args[0] === 'node');
      try {
        await program.parseAsync([...args], { from: 'user' });
        return exitCodes.done;
      } catch (error) {
        if (error instanceof CommanderError) return error.exitCode === 0 ? exitCodes.done : exitCodes.usage;
        if (terminal.signal.aborted) return exitCodes.interrupted;
        // A command that throws `CommandFailure` has already printed its error.
        if (error instanceof CommandFailure) return error.exitCode;
        terminal.note(describeError(error, args.includes('--json')));
        return exitCodeOf(error);
      }
    },
  };
}

function describeError(error: unknown, json: boolean): string {
  const clusterError = ClusterError.from(error, 'internal');
  return json
    ? toJson({ error: clusterError.code, message: clusterError.message, details: clusterError.details })
    : `scalebus: ${clusterError.message}`;
}

/**
 * Builds the tree of all commands. With `onlyNodeCommand`, only `scalebus node` is added, so that a node starts without
 * loading the others.
 */
export async function buildCommands(context: CommandContext, onlyNodeCommand = false): Promise<Command> {
  const { terminal } = context;
  const program = new Command('scalebus')
    .description('Run a node, or use a running one: publish, subscribe, request, call, inspect.')
    .version(packageVersion)
    .exitOverride()
    .configureOutput({
      writeOut: (text) => terminal.line(text.trimEnd()),
      writeErr: (text) => terminal.note(text.trimEnd()),
      outputError: (text, write) => write(withoutValues(text)),
    })
    .commandsGroup('Other commands:')
    .helpCommand(true)
    .addHelpText('after', examples)
    .addHelpText('afterAll', exitCodeHelp);
  addNodeCommand(program, terminal);
  if (!onlyNodeCommand) (await (loadedCommands ??= loadCommandAdder()))(program, context);
  return program;
}

/** Removes the value of a misspelt flag and the list of surplus arguments from an error, because they may be secrets. */
function withoutValues(text: string): string {
  return text
    .replace(/(unknown option '[^=']*)=.*'/s, "$1'")
    .replace(/(too many arguments.*? but got \d+):.*\./s, '$1.');
}

/** Caches the declared commands, for a process that runs many commands. */
let loadedCommands: ReturnType<typeof loadCommandAdder> | undefined;

async function loadCommandAdder(): Promise<(program: Command, context: CommandContext) => void> {
  const { addCommands, loadCommands } = await import('./add-commands.ts');
  const entries = await loadCommands();
  return (program, context) => addCommands(program, entries, context);
}

function addNodeCommand(program: Command, terminal: Terminal): void {
  const command = program
    .command('node')
    .description('run a node until Ctrl-C')
    .helpGroup('Getting started:')
    .addHelpText('after', nodeExamples);
  const settings = findSettings({ ...flagFields.shape, ...configFields.shape }).map(({ field }) => field);
  const sorted = sortIntoSections(
    nodeFlagSections,
    settings,
    ({ traits }) => /--([\w-]+)/.exec(traits.flag ?? '')?.[1],
  );
  for (const [field, heading = 'Options:'] of sorted) {
    const { flag, about = '' } = field.traits;
    if (flag === undefined) continue;
    command.optionsGroup(heading);
    if (isRepeated(field)) command.option(flag, `${about}; can be repeated`, collectRepeated);
    else command.option(flag, about);
  }
  command.optionsGroup('Options:');
  command.option('--json', 'print JSON lines, like --log-format json').action((flags: Flags) => {
    return isSupervised() ? runAsSupervised(flags, terminal) : runAndPrintError(flags, terminal);
  });
}

async function runAndPrintError(flags: Flags, terminal: Terminal): Promise<void> {
  const config = resolveNodeConfig(flags, terminal.env);
  const json = printsJson(flags, config);
  try {
    await runNode(config, terminal, json);
  } catch (error) {
    if (terminal.signal.aborted) throw error;
    // The error is printed here, because only the resolved config shows whether a variable or the config file selects
    // JSON.
    terminal.note(describeError(error, json));
    throw new CommandFailure(exitCodeOf(error));
  }
}

/** Runs one process of `--processes`. Its supervisor prints the error, also that of a wrong config file or module. */
async function runAsSupervised(flags: Flags, terminal: Terminal): Promise<void> {
  try {
    const config = resolveNodeConfig(flags, terminal.env);
    await runNode(config, terminal, printsJson(flags, config));
  } catch (error) {
    await (await import('../node/processes/supervised-process.ts')).exitWithFailure(error);
  }
}

function printsJson(flags: Flags, config: NodeConfig): boolean {
  return flags['json'] === true || config.node.logFormat === 'json';
}

/**
 * Collects an option that can be repeated. It takes one word each time, so the next word is never read as another
 * value.
 */
function collectRepeated(word: string, earlierValues: readonly string[] | undefined): readonly string[] {
  return [...(earlierValues ?? []), word];
}
