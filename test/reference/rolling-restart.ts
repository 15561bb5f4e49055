/** A step of production.test.ts. Its plugs and its worker exist only meanwhile, because a kill or a restore may raise alarms and repeat runs. */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { quote } from '../../scripts/gates/run-command.ts';
import { readField } from '../../src/base/errors.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import type { Program } from '../integration/process-fixture.ts';
import { firstNodes, type Installation, password, untilNoFault } from './installation.ts';
import { LoadBalancer } from './load-balancer.ts';
import { type MachineName, type Machines, waitMs } from './machines.ts';
import { Plug } from './plug.ts';

const wait = '--wait --timeout 90s';

/**
 * Restarts the first nodes in turn, and fails if a person is notified of a healthy plug, or if a run of an HTTP worker is repeated.
 * Each node has a plug and a run when it stops. `stop` resolves when the node has exited.
 */
export async function checkRollingRestart(
  installation: Installation,
  stop: (name: MachineName) => Promise<void>,
): Promise<void> {
  const { machines } = installation;
  await addResources(installation);
  const hosts = firstNodes.map((name) => machines.hostOf(name));
  const balancer = new LoadBalancer(hosts, 7780);
  const plugs = firstNodes.map((name, at) => {
    const options = installation.clientOptions(`tasmota/plug-${name}`, at, firstNodes);
    return new Plug(`plug-${name}`, options);
  });
  try {
    await balancer.start(machines.balancerHost);
    const worker = await startWorker(machines);
    await startRun(machines, worker, 'a');
    await untilConnected(plugs);
    for (const [at, name] of firstNodes.entries()) {
      await stop(name);
      // While this node is down, the worker can take a run only through the next one.
      const next = firstNodes[at + 1];
      if (next !== undefined) await startRun(machines, worker, next);
      machines.start(name);
      await installation.untilReady(name);
      await machines.type('until npx scalebus status --check; do sleep 1; done');
      await untilConnected(plugs);
    }
    await checkRuns(machines, worker);
    await checkAlarms(installation, plugs);
    await machines.type(`npx scalebus delete rule/gone receiver/electrician ${wait}`);
  } finally {
    balancer.stop();
    await Promise.all(plugs.map((plug) => plug.unplug()));
  }
}

async function addResources({ machines, outside }: Installation): Promise<void> {
  // The rule of the guide would wait longer than a plug needs to reconnect, and so hide every restart.
  const rule = readNamedBlock('docs/guide/alarms.md', 'offline').replace('boiler', 'tasmota').replace('5m', '1s');
  assert.match(rule, /tasmota.*for: 1s/s);
  const documents = [
    `kind: rule\n${rule}`,
    // The receiver `on-call` is busy, so it could merge a short alarm with its end.
    `{ kind: receiver, name: electrician, routes: { rule: gone }, webhook: { url: '${outside.url}/electrician' }, groupWait: 0ms, groupInterval: 6s }`,
    `{ kind: account, name: exporter, password: ${password}, work: [export] }`,
  ];
  machines.folder.write('plugs.yaml', documents.join('\n---\n'));
  const puts = firstNodes.map((name) => `npx scalebus device put tasmota/plug-${name} --secret 'password=${password}'`);
  await machines.type([`npx scalebus apply -f plugs.yaml ${wait}`, ...puts].join('\n'));
}

async function startWorker(machines: Machines): Promise<Program> {
  const url = `https://${machines.balancerHost}:7780`;
  const created = await machines.type(
    `curl -fsS --user 'exporter:${password}' -H 'content-type: application/json' -d '{"label":"worker"}' ${url}/api/tokens/create`,
  );
  const token = String(readField(JSON.parse(created), 'token'));
  machines.folder.write('worker.mjs', readFileSync(join(import.meta.dirname, 'worker.js'), 'utf8'));
  return machines.folder.start(
    `NODE_EXTRA_CA_CERTS=ca.pem SCALEBUS_TOKEN=${quote(token)} exec ${quote(process.execPath)} worker.mjs ${url}`,
  );
}

/** Starts a run that is named after the node through which the worker takes it, and waits until it has begun. */
async function startRun(machines: Machines, worker: Program, name: MachineName): Promise<void> {
  await machines.type(`npx scalebus job start export run-${name} --node ${machines.hostOf(name)}:7700 --timeout 60s`);
  await worker.until(new RegExp(`^run-${name} began`, 'm'), 0, waitMs);
}

function untilConnected(plugs: readonly Plug[]): Promise<void> {
  return untilNoFault(200, () =>
    plugs.flatMap((plug) => (plug.isConnected ? [] : `${plug.id} is offline; last error: ${plug.lastError?.message}`)),
  );
}

async function checkRuns(machines: Machines, worker: Program): Promise<void> {
  worker.kill('SIGTERM');
  assert.equal(await worker.exit(waitMs), 0, worker.errors);
  assert.deepEqual(
    worker.out.trim().split('\n'),
    firstNodes.map((name) => `run-${name} began attempt 1`),
  );
  for (const name of firstNodes) {
    const run: unknown = JSON.parse(await machines.type(`npx scalebus job info export run-${name} --json`));
    const outcome = ['state', 'attempt', 'result'].map((field) => readField(run, field));
    assert.deepEqual(outcome, ['done', 1, `exported run-${name}`]);
  }
}

/** One plug fails for good. Its message shows that the rule and the receiver work, and arrives after any that a restart has caused. */
async function checkAlarms({ outside }: Installation, plugs: readonly Plug[]): Promise<void> {
  for (const { id, connectCount } of plugs) assert.ok(connectCount > 1, `the restarts have disconnected ${id}`);
  const readKeys = (): readonly unknown[] =>
    outside
      .bodiesOf('/electrician')
      .flatMap((body) => [readField(body, 'alarms')].flat().map((alarm) => readField(alarm, 'key')));
  assert.deepEqual(outside.bodiesOf('/electrician'), []);
  const [failing = assert.fail('there is no plug')] = plugs;
  await failing.unplug();
  await untilNoFault(200, () => (readKeys().includes(failing.id) ? [] : [`no message reports ${failing.id}`]));
  assert.deepEqual(readKeys(), [failing.id]);
}
