/** `npm run bench -- membership <name> [--json] [--full] [--seeds N] [--nodes N]`: the protocol's targets, simulated; `stalls`, `kills` and `upkeep` with processes. */
import { Command } from 'commander';
import { crash } from './crash.ts';
import type { Extent } from './extent.ts';
import { grey } from './grey.ts';
import { heal } from './heal.ts';
import { idle } from './idle.ts';
import { interval, threshold } from './paper.ts';
import { join } from './join.ts';
import { kills } from './kills.ts';
import { loss } from './loss.ts';
import { metadata } from './metadata.ts';
import { npmSwim } from './npm-swim.ts';
import { restart } from './restart.ts';
import { small } from './small.ts';
import { stall } from './stall.ts';
import { stalls } from './stalls.ts';
import { Teller } from './tell.ts';
import { upkeep } from './upkeep.ts';

const experiments: Readonly<Record<string, (tell: Teller, extent: Extent) => void | Promise<void>>> = {
  interval,
  threshold,
  crash,
  join,
  loss,
  grey,
  heal,
  restart,
  metadata,
  idle,
  small,
  stall,
  stalls,
  kills,
  upkeep,
  'npm-swim': npmSwim,
};

const program = new Command('membership')
  .argument('[names...]', `of ${Object.keys(experiments).join(', ')}; all but the long ones by default`)
  .option('--json', 'print JSON lines only')
  .option('--full', 'the whole grid, 10,000 nodes, days of virtual time')
  .option('--smoke', 'short: proves that it runs')
  .option('--seeds <n>', 'seeds of each case')
  .option('--nodes <n>', 'join and crash: this size only')
  .parse();
const flags = program.opts<{ json?: boolean; full?: boolean; smoke?: boolean; seeds?: string; nodes?: string }>();
const names = program.args.length > 0 ? program.args : flags.smoke === true ? ['idle'] : ['crash', 'join', 'idle'];
for (const name of names) {
  const experiment = experiments[name];
  if (experiment === undefined) {
    console.error(`no experiment is called ${name}; there are ${Object.keys(experiments).join(', ')}`);
    process.exit(2);
  }
  const tell = new Teller(name, flags.json === true);
  const seeds = flags.seeds === undefined ? undefined : Number(flags.seeds);
  const nodes = flags.nodes === undefined ? undefined : Number(flags.nodes);
  await experiment(tell, { full: flags.full === true, smoke: flags.smoke === true, seeds, nodes });
}
