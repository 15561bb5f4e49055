import type { Command } from 'commander';
import pc from 'picocolors';
import { ClusterError } from '../core/errors.js';
import { toJson } from '../core/plain-json.js';
import { timeToText } from '../core/date-text.js';
import { sleep } from '../core/time/waiting.js';
import { alarmsContract } from '../features/rules/cluster/alarms-contract.js';
import type { Alarm, AlarmPage, AlarmQuery } from '../features/rules/api/rule-state.js';
import { holdProcess, NodeClock } from '../io/nodejs/node-clock.js';
import type { StreamCommandParts } from './add-stream-commands.js';
import type { GuestFlags, GuestWork } from './guest-commands.js';
import { createGuestClient } from './guest-client.js';

const { ask } = createGuestClient(alarmsContract, async (guest) => {
  if ((await guest.instances(alarmsContract.name)).length > 0) return undefined;
  throw new ClusterError('not-found', 'no node runs a rule with an alarm; see scalebus rule ls');
});

interface Flags extends GuestFlags {
  readonly by?: string;
  readonly note?: string;
}

/** Adds `scalebus alarm …`. */
export function addAlarmCommands(
  program: Command,
  { command, run }: Pick<StreamCommandParts, 'command' | 'run'>,
): void {
  const alarms = program.command('alarm').description('list, acknowledge and clear the alarms of rules');
  command(alarms, 'ls [rule]', 'list the active alarms').action((rule: string | undefined, flags: Flags) =>
    run(flags, (work) => list(work, rule)),
  );
  const wishes = [
    ['ack', 'acknowledge', 'mark an alarm as seen, which ends its repetitions'],
    ['clear', 'clear', 'end an alarm by hand'],
  ] as const;
  for (const [name, method, description] of wishes) {
    command(alarms, `${name} <rule> <key>`, description)
      .option('--by <NAME>', 'who does it (default: the user of this shell)')
      .option('--note <TEXT>', 'a note that is published with the change')
      .action((rule: string, key: string, flags: Flags) =>
        run(flags, async (work) => {
          const { env } = work.terminal;
          const { by = env['USER'] ?? env['USERNAME'], note } = flags;
          print(work, await ask(work, method, { rule, key, by, note }));
        }),
      );
  }
}

async function list(work: GuestWork, rule: string | undefined): Promise<void> {
  let isPartial = false;
  for (let after: string | undefined = ''; after !== undefined;) {
    const page: AlarmPage = await readPage(work, { rule, after, limit: 1000 });
    for (const alarm of page.alarms) print(work, alarm);
    if (page.total === 0 && !work.json) {
      work.terminal.note(page.partial ? 'no active alarm was found' : 'no alarm is active');
    }
    isPartial ||= page.partial;
    after = page.next;
  }
  if (isPartial) work.terminal.note('partial: a node has failed or cannot be reached, so alarms may be missing');
}

/** Right after the death of a node its alarms would seem to be gone, so it waits for their new owner. */
async function readPage(work: GuestWork, query: AlarmQuery): Promise<AlarmPage> {
  const deadline = AbortSignal.timeout(Math.ceil(work.timeoutMs));
  for (;;) {
    const page = await ask(work, 'list', query);
    if (page.moving === undefined || deadline.aborted) return page;
    await sleep(holdProcess(new NodeClock()), 250);
  }
}

function print({ terminal, json }: GuestWork, alarm: Alarm): void {
  if (json) return terminal.line(toJson(alarm));
  const { rule, key, severity, active, seen, by, raisedMs, value } = alarm;
  const state = active ? (seen ? 'seen' : pc.red('unseen')) : 'cleared';
  const who = by === undefined ? '' : ` by ${toShown(by)}`;
  const since = `since ${timeToText(raisedMs)}`;
  return terminal.line(
    [`${pc.cyan(rule)} ${toShown(key)}`, severity, state + who, since, toJson(value).slice(0, 200)].join('  '),
  );
}

/** Devices choose keys, and must not control the terminal. */
function toShown(text: string): string {
  return text.replaceAll(/\p{Cc}/gu, '?');
}
