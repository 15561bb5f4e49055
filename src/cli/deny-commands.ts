import type { Command } from 'commander';
import type { DenyRule, DenyTarget } from '../features/broker/access/deny-list.js';
import { ClusterError } from '../core/errors.js';
import { withoutUndefined } from '../core/option-checks.js';
import { toJson } from '../core/plain-json.js';
import { textToTime, timeFromNow, timeToText } from '../core/date-text.js';
import type { StreamCommandParts } from './add-stream-commands.js';
import type { GuestFlags, GuestWork } from './guest-commands.js';
import { denyContract } from '../features/broker/deny-contract.js';
import { createGuestClient } from './guest-client.js';

const { ask } = createGuestClient(denyContract, async (guest) => {
  if ((await guest.instances(denyContract.name)).length > 0) return undefined;
  throw new ClusterError('unavailable', 'no node of the cluster runs an MQTT broker; start one with --mqtt HOST:PORT');
});

interface DenyFlags extends GuestFlags {
  readonly by: DenyTarget['by'];
  readonly for?: string;
  readonly until?: string;
  readonly reason?: string;
}

/** Adds `deny`, `allow` and `denied` to `scalebus client`. */
export function addDenyCommands(client: Command, { command, run }: Pick<StreamCommandParts, 'command' | 'run'>): void {
  const kinds = 'what the value is: client, user, address, client-pattern or user-pattern';
  command(client, 'deny <value>', 'disconnect clients and refuse them on all nodes')
    .option('--by <KIND>', kinds, 'client')
    .option('--for <TIME>', 'how long, such as 90s, 15m, 2h or 7d; default until it is allowed again')
    .option('--until <DATE>', 'when it ends, such as 2030-01-31T12:00:00Z')
    .option('--reason <TEXT>', 'a note for the list')
    .action((value: string, flags: DenyFlags) => {
      const rule = withoutUndefined({ by: flags.by, value, untilMs: findEnd(flags), reason: flags.reason });
      return run(flags, (work) => change(work, 'deny', rule));
    });
  command(client, 'allow <value>', 'remove an entry of the deny list')
    .option('--by <KIND>', kinds, 'client')
    .action((value: string, flags: DenyFlags) => run(flags, (work) => change(work, 'allow', { by: flags.by, value })));
  command(client, 'denied', 'show the deny list').action((flags: GuestFlags) => run(flags, list));
}

const unitsMs: Readonly<Record<string, number>> = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

function findEnd({ for: time, until }: DenyFlags): number | undefined {
  if (time === undefined && until === undefined) return undefined;
  const [, amount, unit = 's'] = /^(\d+)([smhd])?$/.exec(time ?? '') ?? [];
  const end = until === undefined ? timeFromNow(Number(amount) * (unitsMs[unit] ?? 0)) : textToTime(until);
  if (Number.isFinite(end) && (time === undefined || until === undefined)) return end;
  throw new ClusterError(
    'invalid-options',
    'give either --for with a time such as 15m, or --until with a date such as 2030-01-31T12:00:00Z',
  );
}

async function change(work: GuestWork, method: 'deny' | 'allow', target: DenyTarget): Promise<void> {
  const { missing } = await ask(work, method, target);
  const { terminal, json } = work;
  terminal.line(
    json ? toJson({ ...target, missing }) : `${method === 'deny' ? 'denied' : 'allowed'} ${describe(target)}`,
  );
  if (missing.length > 0) {
    terminal.note(`not confirmed by ${missing.join(', ')}; they get the change when they can be reached`);
  }
}

async function list(work: GuestWork): Promise<void> {
  const rules = await ask(work, 'list', undefined);
  if (rules.length === 0 && !work.json) work.terminal.note('the deny list is empty');
  for (const rule of rules) work.terminal.line(work.json ? toJson(rule) : describe(rule));
}

function describe({ by, value, untilMs, reason }: DenyRule): string {
  const end = untilMs === undefined ? '' : ` until ${timeToText(untilMs)}`;
  return `${by} ${toJson(value)}${end}${reason === undefined ? '' : `: ${reason}`}`;
}
