/** The process of the node under load. It answers each message of its parent with its longest turn since the last one. */
import { existsSync, openSync, readSync } from 'node:fs';
import { must } from '../../src/core/assert.js';
import { type Site, type SitePlan, startSite } from './site.js';

const schedulerPath = '/proc/thread-self/schedstat';
const scheduler = existsSync(schedulerPath) ? openSync(schedulerPath, 'r') : undefined;
const schedulerText = Buffer.alloc(100);

/** The CPU time of this thread, with garbage collection. Only Linux says it; elsewhere this is the time of all threads. */
function readCpuMs(): number {
  if (scheduler === undefined) return Object.values(process.cpuUsage()).reduce((sum, us) => sum + us / 1000, 0);
  const length = readSync(scheduler, schedulerText, { position: 0 });
  return Number(schedulerText.toString('latin1', 0, length).split(' ')[0]) / 1e6;
}

let [last, turnMs] = [readCpuMs(), 0];
setInterval(() => {
  const now = readCpuMs();
  [last, turnMs] = [now, Math.max(turnMs, now - last)];
}, Number(process.argv[2]));

let site: Site | undefined;
process.on('message', (order: string | SitePlan) => void obey(order));
process.on('disconnect', () => process.exit());

async function obey(order: string | SitePlan): Promise<void> {
  if (typeof order !== 'string') site = await startSite(order);
  const answer = await must(site, 'a started node').obey(typeof order === 'string' ? order : 'addresses');
  process.send?.({ turnMs, ...answer });
  if (order === 'longest turn') turnMs = 0;
}
