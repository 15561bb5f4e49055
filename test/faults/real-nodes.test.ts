import { findObstacle } from './machines.ts';
import { readPlan } from './plan.ts';
import { timesToText } from './times-table.ts';
import { TrialQueue } from './trial-queue.ts';

describe('nodes with real processes, disks and networks lose no confirmed data', function realNodes() {
  // Every wait of a trial has its own limit.
  this.timeout(0);
  const plan = readPlan(process.env);
  const obstacles = new Map<string, string | undefined>();
  let queue: TrialQueue;

  before(() => {
    for (const kind of ['memory', 'blocks'] as const) obstacles.set(kind, findObstacle(kind));
    const trials = plan.trials.filter(({ fault }) => obstacles.get(fault.disk ?? 'memory') === undefined);
    queue = new TrialQueue({ ...plan, trials });
  });

  after(async () => {
    await queue.stop();
    const confirmed = queue.measured.reduce((sum, one) => sum + one.confirmed, 0);
    process.stdout.write(`\n${confirmed} confirmed writes were kept.\n\n${timesToText(queue.measured)}\n`);
  });

  for (const trial of plan.trials) {
    const { fault, seed } = trial;
    it(`after ${fault.title}, seed ${seed}`, function one() {
      const obstacle = obstacles.get(fault.disk ?? 'memory');
      if (obstacle === undefined) return queue.outcomeOf(trial);
      process.stdout.write(`      skipped: ${obstacle}\n`);
      return this.skip();
    });
  }
});
