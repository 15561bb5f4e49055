import { Command, CommanderError, Option } from 'commander';
import { addressToText, findAddress } from '../core/address.js';
import { ClusterError } from '../core/errors.js';
import { packageVersion } from '../core/version.js';
import { connectGuest, type GuestOptions } from '../node/guests/connect-guest.js';
import type { GuestNode } from '../node/guests/guest-node.js';
import { defaultPort } from '../cluster/membership/node-profiles.js';
import { addStreamCommands, type StreamCommandParts } from './add-stream-commands.js';
import { addAlarmCommands } from './alarm-commands.js';
import { addBrokerCommands } from './broker-commands.js';
import { addRegistryCommands } from './add-registry-commands.js';
import { addBridgeCommands } from './bridge-commands.js';
import { CommandFailure, exitCodeOf, exitCodes } from './exit-code.js';
import { addDeviceCommands } from './devices/add-device-commands.js';
import { addObjectCommands } from './object-commands.js';
import {
  callOne,
  explainTopic,
  type GuestFlags,
  type GuestWork,
  publishOne,
  requestOne,
  showEvents,
  showMembers,
  showServices,
  tapEvents,
  textToValue,
} from './guest-commands.js';
import { findSettings, type Flags, isRepeated, readVariable } from '../config/settings.js';
import { configFields, flagFields } from './config-fields.js';
import { findGuestSecurity, resolveNodeConfig } from './node-config.js';
import { addOperationsCommands } from './operations/add-operations-commands.js';
import { addProtocolCommands } from './protocols/protocol-commands.js';
import { readPairs } from './read-pairs.js';
import { runNode } from './node-command.js';
import { addRuleCommands } from './rule/rule-commands.js';
import { showTop } from './top-command.js';
import { toJson } from '../core/plain-json.js';
import { type Terminal } from './terminal.js';
import { addResourceCommands } from './resource-commands.js';

/** The command line: takes arguments and returns the exit code. */
export interface Program {
  run(args: readonly string[]): Promise<number>;
}

/** Connects a command to a running node. Tests pass their own. */
export type ConnectGuest = (options: GuestOptions) => Promise<GuestNode>;

const exitCodeHelp = `
Exit codes: 0 done; 1 failed; 2 wrong use, nothing was tried; 3 nothing serves or answers the request;
4 timeout, the work may have been done; 5 the node cannot be reached, or its address or name is taken;
130 interrupted before the end.

All commands except "node" connect to a running node: --node HOST:PORT, or SCALEBUS_NODE, or the first
node that answers on ports 7700 to 7715 of this machine.`;

/** Creates the command line for a terminal. */
export function createProgram(terminal: Terminal, connect: ConnectGuest = connectGuest): Program {
  return {
    run: async (args) => {
      const program = buildCommands({ terminal, connect });
      try {
        await program.parseAsync([...args], { from: 'user' });
        return exitCodes.done;
      } catch (error) {
        if (error instanceof CommanderError) return error.exitCode === 0 ? exitCodes.done : exitCodes.usage;
        if (terminal.signal.aborted) return exitCodes.interrupted;
        if (error instanceof CommandFailure) return error.exitCode;
        terminal.note(describeError(error, args.includes('--json')));
        return exitCodeOf(error);
      }
    },
  };
}

interface CommandContext {
  readonly terminal: Terminal;
  readonly connect: ConnectGuest;
}

function describeError(error: unknown, json: boolean): string {
  const known = ClusterError.from(error, 'internal');
  return json
    ? toJson({ error: known.code, message: known.message, details: known.details })
    : `scalebus: ${known.message}`;
}

/** The tree of all commands. */
export function buildCommands(context: CommandContext): Command {
  const { terminal } = context;
  const program = new Command('scalebus')
    .description('Run a node, or use a running one: publish, subscribe, request, call, inspect.')
    .version(packageVersion)
    .exitOverride()
    .configureOutput({
      writeOut: (text) => terminal.line(text.trimEnd()),
      writeErr: (text) => terminal.note(text.trimEnd()),
      // The value of a misspelt flag may be a key.
      outputError: (text, write) => write(text.replace(/(unknown option '[^=']*)=.*'/s, "$1'")),
    })
    .addHelpText('afterAll', exitCodeHelp);
  addNodeCommand(program, terminal);
  addSubscribeCommands(program, context);
  addSendCommands(program, context);
  addLookCommands(program, context);
  const parts: StreamCommandParts = {
    command: (parent, usage, description) => guestCommand(parent, context, usage, description),
    run: (flags, work) => withGuest(flags, context, work),
    count: countOf,
    gather,
    note: (text) => terminal.note(text),
  };
  addStreamCommands(program, parts);
  addRegistryCommands(program, parts, terminal);
  addDeviceCommands(program, parts);
  addObjectCommands(program, parts);
  addRuleCommands(program, parts, terminal);
  addAlarmCommands(program, parts);
  addResourceCommands(program, parts);
  addBridgeCommands(program, parts);
  addBrokerCommands(program, parts);
  addOperationsCommands(program, parts, terminal);
  addProtocolCommands(program, terminal);
  return program;
}

function addNodeCommand(program: Command, terminal: Terminal): void {
  const command = program.command('node').description('run a node until Ctrl-C');
  for (const { field } of findSettings({ ...flagFields.shape, ...configFields.shape })) {
    const { flag, about = '' } = field.traits;
    if (flag === undefined) continue;
    if (isRepeated(field)) command.option(flag, `${about}; can be repeated`, gather);
    else command.option(flag, about);
  }
  command.option('--json', 'print JSON lines').action(async (flags: Flags) => {
    await runNode(resolveNodeConfig(flags, terminal.env), terminal, flags['json'] === true);
  });
}

function addSubscribeCommands(program: Command, context: CommandContext): void {
  guestCommand(program, context, 'sub <pattern...>', 'print events')
    .option('--count <N>', 'stop after N events')
    .option('--group <NAME>', 'share the events with the other subscribers of this group')
    .option('--record <FILE>', 'also add the events to this file, for a replay by "rule try"')
    .action(async (patterns: string[], flags: GuestFlags & Partial<Record<'count' | 'group' | 'record', string>>) => {
      const options = {
        countMax: countOf(flags.count, 'count'),
        record: flags.record,
        ...(flags.group === undefined ? {} : { group: flags.group }),
      };
      await withGuest(flags, context, (work) => showEvents(work, patterns, options));
    });
  guestCommand(
    program,
    context,
    'tap <pattern>',
    'print a share of the events that are published anywhere in the cluster',
  )
    .option('--count <N>', 'stop after N events')
    .option('--sample <SHARE>', 'share of the events to print, above 0 and at most 1', '1')
    .action(async (pattern: string, flags: GuestFlags & { readonly count?: string; readonly sample: string }) => {
      const [sample, countMax] = [shareOf(flags.sample), countOf(flags.count, 'count')];
      await withGuest(flags, context, (work) => tapEvents(work, pattern, sample, countMax));
    });
}

function addSendCommands(program: Command, context: CommandContext): void {
  const note = (text: string): void => context.terminal.note(text);
  guestCommand(program, context, 'pub <topic> [value]', 'publish a value (JSON or a text)')
    .option('--header <NAME=VALUE>', 'header of the event; can be repeated', gather)
    .action(async (topic: string, text: string | undefined, flags: GuestFlags & { readonly header?: string[] }) => {
      const [value, headers] = [textToValue(text, note), readPairs(flags.header ?? [], 'header')];
      await withGuest(flags, context, (work) => publishOne(work, topic, value, headers));
    });
  guestCommand(program, context, 'request <topic> [value]', 'send a request to a topic and print the answer')
    .option('--all', 'print every answer until the timeout')
    .action(async (topic: string, value: string | undefined, flags: GuestFlags & { readonly all?: boolean }) => {
      await withGuest(flags, context, (work) => requestOne(work, topic, textToValue(value, note), flags.all === true));
    });
  guestCommand(program, context, 'call <service> <method> [input]', 'call a method of a service')
    .option('--at <NODE>', 'node to call')
    .option('--stream', 'print each item of a stream')
    .action(
      async (
        service: string,
        method: string,
        input: string | undefined,
        flags: GuestFlags & { readonly at?: string; readonly stream?: boolean },
      ) => {
        const stream = flags.stream === true;
        const target = { service, method, stream, ...(flags.at === undefined ? {} : { at: flags.at }) };
        await withGuest(flags, context, (work) => callOne(work, target, textToValue(input, note)));
      },
    );
}

function addLookCommands(program: Command, context: CommandContext): void {
  guestCommand(program, context, 'members', 'list the members of the cluster and their tags')
    .option('--all', 'include facts about the hosts')
    .action(async (flags: GuestFlags & { readonly all?: boolean }) => {
      await withGuest(flags, context, (work) => showMembers(work, flags.all === true));
    });
  guestCommand(program, context, 'services', 'list the services and where they run')
    .option('--all', 'include the built-in service of each node')
    .action(async (flags: GuestFlags & { readonly all?: boolean }) => {
      await withGuest(flags, context, (work) => showServices(work, flags.all === true));
    });
  guestCommand(program, context, 'explain <topic>', 'show who gets an event on this topic, and why').action(
    async (topic: string, flags: GuestFlags) => {
      await withGuest(flags, context, (work) => explainTopic(work, topic));
    },
  );
  guestCommand(program, context, 'top', 'show members, links, subscriptions and topics with their rates, live')
    .option('--once', 'print one sample and end')
    .action(async (flags: GuestFlags & { readonly once?: boolean }) => {
      await withGuest(flags, context, (work) => showTop(work, flags.once === true));
    });
}

function guestCommand(program: Command, { terminal }: CommandContext, usage: string, description: string): Command {
  const { env } = terminal;
  return program
    .command(usage)
    .description(description)
    .addOption(
      withDefault(
        new Option('--node <HOST:PORT>', `node to connect to (or SCALEBUS_NODE); default port ${defaultPort}`),
        readVariable(env, 'SCALEBUS_NODE'),
      ),
    )
    .addOption(new Option('--key <KEY>', 'secret of the cluster; SCALEBUS_KEY is safer'))
    .option('--timeout <MS>', 'milliseconds to wait for the node and its answers', '10000')
    .option('--json', 'print JSON lines');
}

function withDefault(option: Option, value: string | undefined): Option {
  return value === undefined ? option : option.default(value);
}

/** Collects an option that can be repeated. It takes one word each time, so the next word is never read as another value. */
function gather(word: string, before: readonly string[] | undefined): readonly string[] {
  return [...(before ?? []), word];
}

async function withGuest(
  flags: GuestFlags,
  { terminal, connect }: CommandContext,
  run: (work: GuestWork) => Promise<void>,
): Promise<void> {
  const timeoutMs = countOf(flags.timeout, 'timeout');
  const key = keyOf(flags.key, terminal.env);
  const guest = await connect({
    ...addressesOf(flags.node),
    ...findGuestSecurity(terminal.env),
    ...(key === undefined ? {} : { key }),
  });
  // An interrupt closes the link, which ends a call that still waits.
  const leave = (): void => void guest.stop();
  terminal.signal.addEventListener('abort', leave, { once: true });
  try {
    if (terminal.signal.aborted) leave();
    await run({ guest, terminal, json: flags.json === true, timeoutMs });
  } finally {
    terminal.signal.removeEventListener('abort', leave);
    await guest.stop();
  }
}

/** Checked here, so that the error can name the flag or variable. It never shows the key. */
function keyOf(flag: string | undefined, env: Terminal['env']): string | undefined {
  const key = flag ?? readVariable(env, 'SCALEBUS_KEY');
  if (key === undefined || key.length >= 16) return key;
  const from = flag === undefined ? 'SCALEBUS_KEY' : '--key';
  throw new ClusterError('invalid-options', `${from} has ${key.length} characters; expected at least 16`);
}

function addressesOf(node: string | undefined): { readonly addresses?: readonly string[] } {
  if (node === undefined) return {};
  const address = findAddress(node, defaultPort);
  if (address !== undefined) return { addresses: [addressToText(address)] };
  throw new ClusterError('invalid-options', `--node is ${JSON.stringify(node)}; expected HOST:PORT`);
}

function countOf(text: string | undefined, option: string): number {
  if (text === undefined) return Number.POSITIVE_INFINITY;
  const count = Number(text);
  if (Number.isInteger(count) && count > 0) return count;
  throw new ClusterError('invalid-options', `--${option} is ${JSON.stringify(text)}; expected a whole number above 0`);
}

function shareOf(text: string): number {
  const share = Number(text);
  if (share > 0 && share <= 1) return share;
  throw new ClusterError('invalid-options', `--sample is ${JSON.stringify(text)}; expected a number above 0, up to 1`);
}
