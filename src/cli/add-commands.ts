/**
 * Turns command declarations into commands of the argument parser, Commander. A declaration is either a command of the
 * command line itself, or an *operation*: a request that a feature declares once for the command line, the HTTP API and
 * its built-in service. Flags are declared as fields, which also validate their values.
 */
import { type Command as Parser, Option } from 'commander';
import { defaultPort } from '../cluster/membership/node-profiles.ts';
import { expectedOf } from '../config/field-errors.ts';
import { type Field, formOf, type ResolvedShape, type Shape } from '../config/field.ts';
import { duration, fields } from '../config/kinds.ts';
import { read } from '../config/read.ts';
import { readVariable } from '../config/settings.ts';
import { must } from '../base/assert.ts';
import { ClusterError, errorText, withoutCode } from '../base/errors.ts';
import { toJson } from '../base/plain-json.ts';
import { type Command, type CommandGroup, defineCommand, type CommandRuntime } from '../host/commands/command.ts';
import { flag, json } from '../host/operations/inputs.ts';
import type { FeatureEntry, Operation, PlainCommand } from '../host/operations/operation.ts';
import { loadOperations } from '../node/all-operations.ts';
import { type CommandContext, createCommandRuntime } from './command-work.ts';
import { commandSections, sortIntoSections } from './help-sections.ts';
import { ownCommands } from './own-commands.ts';

/** The flags of every command that connects to a node. */
export const commonFlags = {
  node: flag('--node <HOST:PORT>', `node, or URL of its console (or SCALEBUS_NODE); default port ${defaultPort}`),
  key: flag('--key <KEY>', 'secret of the cluster; SCALEBUS_KEY is safer'),
  timeoutMs: flag(
    '--timeout <TIME>',
    'timeout for connecting to the node and for its responses',
    duration({ defaultValue: '10s' }),
  ),
  json,
};

/** Loads all declared commands and their groups. */
export async function loadCommands(): Promise<readonly (Command | CommandGroup)[]> {
  const entries: readonly FeatureEntry[] = [...(await loadOperations()), ...ownCommands];
  return entries.flatMap((entry) =>
    // An operation without a `cli` declaration has no command.
    entry.kind === 'operation' ? ((entry.cli && toCommand(entry, entry.cli)) ?? []) : entry,
  );
}

/** Adds declared commands to a program. */
export function addCommands(
  program: Parser,
  entries: readonly (Command | CommandGroup)[],
  context: CommandContext,
): void {
  const groups = new Map([['', program]]);
  for (const [entry, heading] of sortIntoSections(commandSections, entries, ({ usage }) => usage.split(' ')[0])) {
    // Splits a usage such as `rule try <file>` into its group, `rule`, and the command with its arguments. The group of
    // a top-level command is ''.
    const [, groupPath = '', commandUsage = ''] = /^(?:([a-z ]+) )?([a-z-]+(?: [<[].*)?)$/.exec(entry.usage) ?? [];
    const parser = must(groups.get(groupPath), `a group before ${entry.usage}`)
      .command(commandUsage)
      .description(entry.summary);
    if (groupPath === '' && heading !== undefined) parser.helpGroup(heading);
    if (entry.kind === 'group') groups.set(entry.usage, parser);
    else addCommand(parser, entry, context);
  }
}

/**
 * Creates the command for an operation. The command calls the service method that `operation.wire` describes, and
 * prints the response.
 */
function toCommand(operation: Operation, cli: PlainCommand): Command {
  const methodDescriptor = must(operation.wire, `a method for ${cli.usage}`);
  const flagFields = Object.entries(operation.input).filter(([, { traits }]) => traits.flag !== undefined);
  return defineCommand({
    usage: cli.usage,
    summary: cli.summary ?? operation.summary,
    flags: cli.flags ?? fields(Object.fromEntries(flagFields)),
    run: async (runtime, input) => {
      // The command line acts as no particular account, and is not limited to certain devices.
      const caller = { name: undefined, deviceScope: undefined };
      const request = await (cli.send === undefined
        ? operation.toMethodInput(input, caller)
        : cli.send(input, runtime));
      // `cli.show` formats the whole response itself. Otherwise each row is printed; `follow` reads a streaming method.
      if (cli.show !== undefined) return cli.show(runtime, await runtime.call(methodDescriptor, request), input);
      let isEmpty = true;
      for await (const row of methodDescriptor.method.kind === 'stream'
        ? runtime.follow(methodDescriptor, request)
        : [await runtime.call(methodDescriptor, request)].flat()) {
        runtime.print(row, cli.lines?.(row) ?? toJson(row));
        isEmpty = false;
      }
      return isEmpty && cli.empty !== undefined ? runtime.hint(cli.empty) : undefined;
    },
  });
}

/** Adds the flags and the action of a command. */
function addCommand(parser: Parser, command: Command, context: CommandContext): void {
  // Commander does not keep the order of different flags, but some commands depend on it, so record it here.
  const flagsInOrder: CommandRuntime['typed'][number][] = [];
  for (const field of [...(command.usesNode ? Object.values(commonFlags) : []), ...Object.values(command.inputs)]) {
    const option = toOption(field);
    if (field === commonFlags.node) option.default(readVariable(context.terminal.env, 'SCALEBUS_NODE'));
    parser
      .addOption(option)
      .on(`option:${option.name()}`, (text: string) => flagsInOrder.push({ flag: option.name(), text }));
  }
  parser.action(async () => {
    const flags = parser.opts();
    const positionals = parser.registeredArguments.map((one, at): [string, unknown] => [
      one.name(),
      parser.processedArgs[at],
    ]);
    const input = {
      ...Object.fromEntries(positionals.filter(([, word]) => word !== undefined)),
      ...readFlags(command.inputs, flags),
    };
    const common = readFlags(commonFlags, command.usesNode ? flags : { json: flags['json'] });
    await command.run(createCommandRuntime(context, common, flagsInOrder), input);
  });
}

/** Text that the help appends to a duration flag, by how the flag interprets a bare number, which has no unit. */
const bareNumberHelp = { ms: '; a bare number counts milliseconds', s: '; a bare number counts seconds', refused: '' };

function toOption(field: Field): Option {
  const { flag: spelling = '', about = '', defaultValue, required = false } = field.traits;
  const form = formOf(field);
  const unit = form.kind === 'duration' ? bareNumberHelp[form.bare ?? 'ms'] : '';
  const option = new Option(spelling, about + unit).makeOptionMandatory(required);
  // The flag takes one word each time, so the next word is never read as another value.
  if (form.kind === 'list') {
    return option.argParser((word, earlierValues: readonly string[] | undefined) => [...(earlierValues ?? []), word]);
  }
  if (form.kind === 'choice') option.choices(form.words.map(String));
  return typeof defaultValue === 'string' || typeof defaultValue === 'number'
    ? option.default(String(defaultValue))
    : option;
}

function readFlags<S extends Shape>(shape: S, flags: Readonly<Record<string, unknown>>): ResolvedShape<S>;
function readFlags(shape: Shape, flags: Readonly<Record<string, unknown>>): object {
  const values = Object.entries(shape).flatMap(([name, field]) => {
    const option = toOption(field);
    const rawValue = flags[option.attributeName()] ?? field.traits.defaultValue;
    return rawValue === undefined ? [] : [[name, readFlag(field, option, rawValue)]];
  });
  return Object.fromEntries(values);
}

function readFlag(field: Field, { long }: Option, rawValue: unknown): unknown {
  try {
    return read(field, rawValue, { from: 'text' });
  } catch (cause) {
    const why = Array.isArray(rawValue)
      ? withoutCode(errorText(cause))
      : `${long} is ${JSON.stringify(rawValue)}; expected ${expectedOf(field)}`;
    throw new ClusterError('invalid-options', why, { cause });
  }
}
