import type { Command } from 'commander';
import { ClusterError } from '../../core/errors.js';
import { toJson } from '../../core/plain-json.js';
import { ruleContract, type RulePage } from '../../features/rules/cluster/rule-contract.js';
import type { StreamCommandParts } from '../add-stream-commands.js';
import type { GuestFlags, GuestWork } from '../guest-commands.js';
import type { Terminal } from '../terminal.js';
import { activityToLine, infoToLines, rowToLines, stateToLines } from './rule-lines.js';
import type { TryFlags } from './try-command.js';
import { createGuestClient } from '../guest-client.js';

const { ask, follow } = createGuestClient(ruleContract, async (guest) => {
  const instances = await guest.instances(ruleContract.name);
  if (instances.length === 0) throw new ClusterError('not-found', noRules);
  return instances.find(({ node }) => node === guest.host.name)?.node;
});

/** Adds `scalebus rule …`. */
export function addRuleCommands(
  program: Command,
  { command, run, count, gather }: StreamCommandParts,
  terminal: Terminal,
): void {
  const rule = program.command('rule').description('try rule files, and inspect and pause running rules');
  rule
    .command('try <file...>')
    .description('check rule files and run them on events; needs no node and sends nothing')
    .option('--event <EVENT>', 'a topic, a space and a value; can be repeated', gather)
    .option('--replay <FILE>', 'events with their times, as "sub --record" writes them')
    .option('--wait <TIME>', 'time that passes after the last event, such as 10m')
    .option('--answer <STEP=VALUE>', 'result of a named step; can be repeated', gather)
    .option('--load <FILE>', 'JavaScript module with steps and functions; can be repeated', gather)
    .option('--product <FILE>', 'product whose names the rules must use; can be repeated', gather)
    .option('--json', 'print JSON lines')
    .action(async (files: string[], flags: TryFlags) => {
      const { tryRuleFiles } = await import('./try-command.js');
      await tryRuleFiles(terminal, files, flags);
    });
  command(rule, 'ls', 'list the rules with their counters and last failures').action((flags: GuestFlags) =>
    run(flags, listRules),
  );
  command(rule, 'info <name> [key]', 'show a rule, or what it remembers of one key').action(
    (name: string, key: string | undefined, flags: GuestFlags) => run(flags, (work) => showRule(work, name, key)),
  );
  command(rule, 'pause <name>', 'let a rule drop its events and hold its timers').action(
    (name: string, flags: GuestFlags) => run(flags, (work) => pauseRule(work, name, true)),
  );
  command(rule, 'resume <name>', 'let a paused rule work again').action((name: string, flags: GuestFlags) =>
    run(flags, (work) => pauseRule(work, name, false)),
  );
  command(rule, 'tap <name>', 'print what a rule does with each event')
    .option('--count <N>', 'stop after N lines')
    .action((name: string, flags: GuestFlags & { readonly count?: string }) =>
      run(flags, (work) => tapRule(work, name, count(flags.count, 'count'))),
    );
}

async function listRules(work: GuestWork): Promise<void> {
  let count = 0;
  let after = (await work.guest.instances(ruleContract.name)).length === 0 ? undefined : '';
  while (after !== undefined) {
    const page: RulePage = await ask(work, 'list', { after });
    noteMissing(work, page.missing);
    for (const row of page.rules) print(work, row, rowToLines(row));
    count += page.rules.length;
    after = page.next;
  }
  if (count === 0 && !work.json) work.terminal.note(noRules);
}

async function showRule(work: GuestWork, name: string, key: string | undefined): Promise<void> {
  const info = await ask(work, 'info', key === undefined ? { name } : { name, key });
  noteMissing(work, info.missing);
  if (key === undefined) print(work, info, infoToLines(info));
  else if (info.state === undefined) throw new ClusterError('not-found', `rule ${name} remembers nothing of ${key}`);
  else print(work, info.state, stateToLines(info.state));
}

async function pauseRule(work: GuestWork, name: string, paused: boolean): Promise<void> {
  const { nodes, missing } = await ask(work, 'pause', { name, paused });
  print(work, { name, paused, nodes, missing }, [`${name} ${paused ? 'is paused' : 'runs'} on ${nodes.join(', ')}`]);
  if (missing.length > 0) {
    throw new ClusterError('unavailable', `${missing.join(', ')} did not answer; repeat the command`);
  }
}

async function tapRule(work: GuestWork, name: string, countMax: number): Promise<void> {
  const { terminal } = work;
  const { nodes } = await ask(work, 'info', { name });
  terminal.note(`showing what ${name} does on ${nodes.join(', ')}; Ctrl-C ends it`);
  let count = 0;
  try {
    for await (const activity of follow(work, 'tap', { name })) {
      print(work, activity, [activityToLine(activity)]);
      count += 1;
      if (count >= countMax) return;
    }
    terminal.note(`${name} has stopped on these nodes`);
  } catch (error) {
    if (!terminal.signal.aborted) throw error;
  }
}

const noRules = 'no node runs a rule; see scalebus node --rule and scalebus apply';

function print({ terminal, json }: GuestWork, value: unknown, lines: readonly string[]): void {
  for (const line of json ? [toJson(value)] : lines) terminal.line(line);
}

function noteMissing({ terminal }: GuestWork, missing: readonly string[]): void {
  if (missing.length > 0) terminal.note(`${missing.join(', ')} did not answer, so rules and counts may be missing`);
}
