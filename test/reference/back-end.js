/** The module that each node of the reference installation loads: a consumer of the reports, which starts a job for every fifth one. */
import { setTimeout } from 'node:timers/promises';

/** Runs when the node has started. At the first start, that is before the registry has a leader and the stream exists. */
export function start(node) {
  void retry(node, () => node.jobs.define('invoice', { retry: { attempts: 10 } }, ({ input }) => post('job', input)));
  void retry(node, async () => {
    const reports = await node.streams.open('reports');
    reports.consumer('billing').handle(async ({ value: { properties } }) => {
      const { id, n } = properties;
      if (n % 5 === 0) await node.jobs.start('invoice', { id: `${id}-${n}`, input: properties });
      await post('consumer', properties);
    });
  });
}

async function retry(node, work) {
  while (node.state === 'running') {
    try {
      await work();
      return;
    } catch (error) {
      if (!['not-found', 'unavailable', 'deadline-exceeded', 'stopped'].includes(error.code)) throw error;
      await setTimeout(500);
    }
  }
}

async function post(path, report) {
  const request = { method: 'POST', body: JSON.stringify(report), signal: AbortSignal.timeout(10_000) };
  const answer = await fetch(`${process.env.OUTSIDE}/${path}`, request);
  if (!answer.ok) throw new Error(`HTTP ${answer.status}`);
}
