import { duration, fields, path } from '../../../config/kinds.ts';
import { defineNodeCommand } from '../../../host/commands/command.ts';
import { flag } from '../../../host/operations/inputs.ts';
import { simulationFlags } from '../simulated/options.ts';

/** The `scalebus simulate` command. Only the CLI loads this file, never a node. */
export const simulateCommand = defineNodeCommand({
  usage: 'simulate <product>',
  summary: 'simulate MQTT devices of a product from the cluster or a file, until Ctrl-C',
  flags: fields({
    ...simulationFlags.shape,
    forMs: flag('--for <TIME>', 'exit after this time', duration()),
    devices: flag('--devices <FILE>', 'take ids and passwords from a file for device import', path()),
    passwords: flag('--passwords <FILE>', 'keep the passwords of provisioned devices here, for the next run', path()),
    ca: flag('--ca <FILE>', 'CA certificate for verifying brokers and downloads', path()),
  }),
  whyNoEndpoint: 'It runs devices on this machine, as clients of a broker.',
  run: async (work, input) => (await import('./run-simulation.ts')).runSimulation(work, input),
});
