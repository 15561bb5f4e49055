/** Runs `scalebus … --help` in this process, and reads the command whose help is printed. So hidden flags and aliases count too. */
import { mock } from 'node:test';
import { type Argument, Command, type Option } from 'commander';
import type { Product } from './product.ts';
import type { Facts } from './record-file.ts';

/** Describes all commands. */
export async function listCommands(product: Product): Promise<Facts> {
  const facts: Facts = new Map();
  const paths: Array<readonly string[]> = [[]];
  for (const path of paths) {
    const command = await findCommand(product, path);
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

async function findCommand(product: Product, path: readonly string[]): Promise<Command | undefined> {
  const help = mock.method(Command.prototype, 'outputHelp');
  try {
    await product.run(...path, '--help');
    const command = help.mock.calls[0]?.this;
    return command instanceof Command ? command : undefined;
  } finally {
    help.mock.restore();
  }
}
