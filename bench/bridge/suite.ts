/** Bridges to real servers. */
import { spawnSync } from 'node:child_process';
import type { Bench, Run } from '../harness/run.ts';
import { runKafka } from './kafka.ts';
import { measureFailover, measureRates, timeoutMs } from './mqtt.ts';

/** The bench `bridge`. */
export const bridgeBench: Bench = {
  name: 'bridge',
  summary: 'bridges with a synced queue: to MQTT beside the bridge of mosquitto, to Kafka, and the time of a failover',
  cases: 5,
  async run(run) {
    if (spawnSync('mosquitto', ['-h']).error === undefined) await runMqtt(run);
    else run.say('the MQTT cases are left out: mosquitto is not installed');
    await runKafka(run);
  },
};

async function runMqtt(run: Run): Promise<void> {
  for (const [name, isBacklog] of [
    ['MQTT to MQTT, live', false],
    ['MQTT to MQTT, backlog', true],
  ] as const) {
    await run.alone({ name, payload: 100, concurrency: 1000 }, () => measureRates(run.options, isBacklog));
    const { 'of mosquitto': ofPeer = 0, 'of the target': ofTarget } = run.line(name, 'scalebus')?.figures ?? {};
    // One of the two goals is enough.
    if (ofPeer >= 2) run.goal(name, 'of mosquitto', ofPeer, { atLeast: 2 });
    else if (ofTarget !== undefined) run.goal(name, 'of the target', ofTarget, { atLeast: 0.9 });
    if (run.options.smoke) return;
  }
  for (const [name, signal, atMost] of [
    ['failover, killed', 'SIGKILL', 1000],
    ['failover, silent', 'SIGSTOP', timeoutMs + 1000],
  ] as const) {
    await run.alone({ name, payload: 100, concurrency: 1 }, () => measureFailover(signal));
    const tookMs = run.line(name, 'scalebus')?.figures?.['failover ms'];
    if (tookMs !== undefined) run.goal(name, 'failover ms', tookMs, { atMost });
  }
}
