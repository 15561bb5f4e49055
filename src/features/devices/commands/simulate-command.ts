import { duration, fields, path } from '../../../config/kinds.js';
import { defineNodeCommand } from '../../../host/commands/command.js';
import { flag } from '../../../host/operations/inputs.js';
import { simulationFlags } from '../simulated/options.js';

/** `scalebus simulate`. No node loads it. */
export const simulateCommand = defineNodeCommand({
  usage: 'simulate <product>',
  summary: 'run devices over MQTT that behave as a product of the cluster or of a file says, until Ctrl-C',
  flags: fields({
    ...simulationFlags.shape,
    forMs: flag('--for <TIME>', 'end after this time', duration()),
    devices: flag('--devices <FILE>', 'take ids and passwords from a file for device import', path()),
    passwords: flag('--passwords <FILE>', 'keep the passwords of provisioned devices here, for the next run', path()),
    ca: flag('--ca <FILE>', 'authority of the certificates of brokers and downloads', path()),
  }),
  noAddress: 'It runs devices on this machine, as clients of a broker.',
  run: async (work, input) => (await import('./run-simulation.js')).runSimulation(work, input),
});
