/** A simulated boiler, for the alarm of the demo. */
import { type DeviceSimulation, simulateDevices } from 'scalebus';

/** Starts a boiler that is too hot for the first 45 seconds of each minute. */
export function startBoiler(url: string): Promise<DeviceSimulation> {
  let runningMs = 0;
  const measure = (elapsedMs: number): { temperature: number } => {
    runningMs += elapsedMs;
    return { temperature: runningMs % 60_000 < 45_000 ? 88 : 70 };
  };
  return simulateDevices({
    product: { name: 'boiler' },
    brokers: url,
    devices: ['b1'],
    every: '1s',
    behavior: () => ({ measure }),
  });
}
