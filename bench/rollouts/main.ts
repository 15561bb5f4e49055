/** `npm run bench -- rollouts [COUNT]`: a rollout on three simulated nodes whose leader is killed twice, with good and with bad firmware. */
import { runRollout } from '../../test/testing/scenarios/rollouts/rollout-scenario.ts';

const devices = Number(process.argv.slice(2).find((word) => !word.startsWith('--')) ?? 10_000);
const plan = { devices, atOnce: Math.ceil(devices / 20), firstWave: Math.ceil(devices / 100) };

for (const isBadFirmware of [false, true]) {
  const before = process.cpuUsage();
  const { faults, counts } = await runRollout(1, { ...plan, isBadFirmware });
  const { user, system } = process.cpuUsage(before);
  const { done, failed, ordered, repeats, openMax } = counts;
  const name = `${devices} devices, ${isBadFirmware ? 'a fifth fail' : 'good firmware'}`;
  const row = { name, ordered, done, failed, repeats, openMax, faults: faults.length, cpuMs: (user + system) / 1000 };
  const text =
    `${name}: ${ordered} ordered, ${done} done, ${failed} failed, ${repeats} repeated orders, ` +
    `at most ${openMax} of ${plan.atOnce} at once, ${faults.length} faults; ${(row.cpuMs / 1000).toFixed(1)} s of CPU`;
  console.log(process.argv.includes('--json') ? JSON.stringify(row) : text);
  for (const fault of faults.slice(0, 10)) console.error(fault);
  if (faults.length > 0) process.exitCode = 1;
}
