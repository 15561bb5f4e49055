import type { Command } from 'commander';
import pc from 'picocolors';
import { ClusterError } from '../core/errors.js';
import { toJson } from '../core/plain-json.js';
import { bridgesContract } from '../features/bridges/bridges-contract.js';
import type { BridgeInfo, BridgeServerInfo } from '../features/bridges/api.js';
import type { StreamCommandParts } from './add-stream-commands.js';
import type { GuestFlags, GuestWork } from './guest-commands.js';
import { createGuestClient } from './guest-client.js';

const { ask } = createGuestClient(bridgesContract);

/** Adds `scalebus bridge …`. */
export function addBridgeCommands(
  program: Command,
  { command, run }: Pick<StreamCommandParts, 'command' | 'run'>,
): void {
  const bridge = program.command('bridge').description('inspect and control bridges to other systems');
  command(bridge, 'ls', 'list the bridges with their counters').action((flags: GuestFlags) => run(flags, listBridges));
  const add = (usage: string, description: string, act: (work: GuestWork, name: string) => Promise<void>): void => {
    command(bridge, `${usage} <name>`, description).action((name: string, flags: GuestFlags) =>
      run(flags, async (work) => {
        if (!(await hasBridges(work))) throw new ClusterError('not-found', noBridges);
        await act(work, name);
      }),
    );
  };
  add('info', 'show the counters, parts and servers of a bridge', async (work, name) => {
    const info = await ask(work, 'info', name);
    for (const line of work.json ? [toJson(info)] : bridgeToLines(info)) work.terminal.line(line);
  });
  add('pause', 'disconnect a bridge; its queue goes on filling', async (work, name) => {
    await ask(work, 'pause', name);
    work.terminal.line(work.json ? toJson({ name, paused: true }) : `bridge ${name} is paused`);
  });
  add('resume', 'connect a paused bridge again', async (work, name) => {
    await ask(work, 'resume', name);
    work.terminal.line(work.json ? toJson({ name, paused: false }) : `bridge ${name} goes on`);
  });
  add('replay', 'try the dead letters of a bridge again', async (work, name) => {
    const replayed = await ask(work, 'replay', name);
    work.terminal.line(work.json ? toJson({ name, replayed }) : `dead letters replayed: ${replayed}`);
  });
}

const noBridges = 'no node runs a bridge; add one with scalebus apply';

async function hasBridges({ guest }: GuestWork): Promise<boolean> {
  return (await guest.instances(bridgesContract.name)).length > 0;
}

async function listBridges(work: GuestWork): Promise<void> {
  const limit = 100;
  let after = '';
  for (let hasMore = await hasBridges(work); hasMore;) {
    const page = await ask(work, 'list', { after, limit });
    for (const info of page) work.terminal.line(work.json ? toJson(info) : bridgeToLine(info));
    after = page.at(-1)?.name ?? after;
    hasMore = page.length === limit;
  }
  if (after === '' && !work.json) work.terminal.note(noBridges);
}

function bridgeToLine({ name, type, state, counters, intake }: BridgeInfo): string {
  const { taken, delivered, waiting, inFlight, repeated } = counters;
  const dropped = Object.values(counters.dropped).reduce((sum, count) => sum + count, 0);
  const sum = `${taken} taken = ${delivered} delivered + ${waiting} waiting + ${inFlight} in flight + ${dropped} dropped`;
  const missed = intake.missed > 0 ? pc.yellow(`; ${intake.missed} missed`) : '';
  return `${pc.cyan(name)} (${type}) ${state === 'connected' ? state : pc.yellow(state)}: ${sum}; ${repeated} repeated${missed}`;
}

function bridgeToLines(info: BridgeInfo): readonly string[] {
  const lines = [bridgeToLine(info)];
  for (const [title, counts] of Object.entries({
    dropped: info.counters.dropped,
    'not queued': info.intake,
    received: info.received,
  })) {
    const texts = Object.entries<number>(counts).flatMap(([what, count]) => (count > 0 ? [`${count} ${what}`] : []));
    if (texts.length > 0) lines.push(`${title}: ${texts.join(', ')}`);
  }
  for (const { part, node, state, queue, counters, servers } of info.parts) {
    lines.push(
      `part ${part} on ${node}: ${state}, ${counters.waiting} waiting in ${queue}`,
      ...servers.map(serverToLine),
    );
  }
  if (info.state === 'away') {
    lines.push('a queue has no home that runs this bridge and may send; see scalebus stream ls');
  }
  return lines;
}

/** The error may be the text of a server. */
function serverToLine({ url, state, error }: BridgeServerInfo): string {
  return `  ${url} ${state}${error === undefined ? '' : `: ${error.replaceAll(/\p{Cc}/gu, ' ')}`}`;
}
