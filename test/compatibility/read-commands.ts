/** Runs `scalebus … --help` in this process, and reads the command whose help is printed. So hidden flags and aliases count too. */
import { join } from 'node:path';
import { mock } from 'node:test';
import { pathToFileURL } from 'node:url';
import { type Argument, Command, CommanderError, type Option } from 'commander';
import type { Facts } from './record-file.js';

/** Describes all commands of a checkout. */
export async function listCommands(folder: string): Promise<Facts> {
  const facts: Facts = new Map();
  const paths: Array<readonly string[]> = [[]];
  for (const path of paths) {
    const command = await findCommand(folder, path);
    if (command === undefined) continue;
    const name = ['scalebus', ...path].join(' ');
    const needed = [
      ...command.registeredArguments.flatMap(({ required }, at) => (required ? [`argument ${at + 1}`] : [])),
      ...command.options.flatMap(({ mandatory, long }) => (mandatory ? [long] : [])),
    ];
    facts.set(name, []);
    for (const what of needed) facts.set(`${name} needs ${what}`, []);
    for (const [at, argument] of command.registeredArguments.entries()) {
      facts.set(`${name} argument ${at + 1}`, describeValue(argument));
    }
    for (const option of command.options) facts.set(`${name} ${option.long ?? option.short}`, describeOption(option));
    paths.push(...command.commands.flatMap((one) => [one.name(), ...one.aliases()].map((word) => [...path, word])));
  }
  return facts;
}

function describeOption(option: Option): readonly string[] {
  const value = option.required ? 'takes a value' : option.optional ? 'may take a value' : 'takes no value';
  return [
    value,
    ...(option.short === undefined ? [] : [`short ${option.short}`]),
    ...(isRepeatable(option) ? ['can be repeated'] : []),
    ...describeValue(option),
  ];
}

function describeValue({ variadic, argChoices = [], defaultValue }: Argument | Option): readonly string[] {
  return [
    variadic ? 'many words' : 'one word',
    ...argChoices.map((choice) => `choice ${choice}`),
    ...(defaultValue === undefined ? [] : [`default ${String(defaultValue)}`]),
  ];
}

function isRepeatable(option: Option): boolean {
  try {
    return Array.isArray(option.parseArg?.<unknown>(option.argChoices?.[0] ?? 'a=1', undefined));
  } catch {
    // The flag checks its value while it is parsed. Flags that gather values take any text.
    return false;
  }
}

let runs = 0;

async function findCommand(folder: string, path: readonly string[]): Promise<Command | undefined> {
  const { argv, exitCode } = process;
  const help = mock.method(Command.prototype, 'outputHelp', () => {
    throw new CommanderError(0, 'commander.helpDisplayed', 'the help is not printed');
  });
  // The command line listens for signals and for the end of its output, which belong to the test runner here.
  const listeners = [
    mock.method(process, 'on', () => process),
    mock.method(process.stdout, 'on', () => process.stdout),
  ];
  process.argv = [process.execPath, 'scalebus', ...path, '--help'];
  try {
    // A new address makes the entry run again. The modules that it imports are loaded only once.
    runs += 1;
    await import(`${pathToFileURL(join(folder, 'src/cli/main.ts')).href}?run=${runs}`);
    const command = help.mock.calls[0]?.this;
    return command instanceof Command ? command : undefined;
  } finally {
    for (const one of [help, ...listeners]) one.mock.restore();
    Object.assign(process, { argv, exitCode });
  }
}
