/** The process of the node under load. It answers each message of its parent with its longest turn since the last one. */
import { must } from '../../src/base/assert.ts';
import { LongestTurn } from '../harness/longest-turn.ts';
import { type Site, type SitePlan, startSite } from './site.ts';

const turn = new LongestTurn(Number(process.argv[2]));
let site: Site | undefined;
process.on('message', (order: string | SitePlan) => void obey(order));
process.on('disconnect', () => process.exit());

async function obey(order: string | SitePlan): Promise<void> {
  if (typeof order !== 'string') site = await startSite(order);
  const answer = await must(site, 'a started node').obey(typeof order === 'string' ? order : 'addresses');
  process.send?.({ turnMs: turn.cpuMs, ...answer });
  if (order === 'longest turn') turn.cpuMs = 0;
}
