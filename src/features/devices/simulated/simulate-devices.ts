import type { DeviceSimulation } from './device-simulation.ts';
import type { SimulationOptions } from './options.ts';

/**
 * Starts devices that behave as the model of a product says, each with its own MQTT connection. It needs no node, and
 * resolves before they are online. Rejects with `invalid-options`, also if the process may not open a file for each
 * device.
 *
 * @example
 * const simulation = await simulateDevices({ product: 'boiler.yaml', count: 1000, failing: 0.02 });
 * await simulation.online();
 */
export async function simulateDevices(options: SimulationOptions): Promise<DeviceSimulation> {
  return (await import('./start-simulation.ts')).startSimulation(options);
}
