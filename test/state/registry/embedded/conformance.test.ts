import { checkRegistry } from '../../../../src/testing/index.ts';
import type { RegistryFault } from '../../../../src/testing/conformance/registry-fixture.ts';
import { startVoters } from './voter-cluster.ts';

describe('registry/embedded', function embedded() {
  this.timeout(120_000);

  for (const count of [1, 3, 5]) {
    checkRegistry({ describe, it }, `${count} whole nodes${count === 1 ? '' : ' @slow'}`, async () => {
      // The suite needs an empty registry, and nodes with several replicas store their claims in it.
      const { cluster, names, voters, options, guest } = await startVoters(count, { copies: 1 });
      const { network, simulator } = cluster;
      const sessionMs = 2500;
      const faults = names.flatMap((name): RegistryFault[] => [
        { begin: () => network.machine(name).loop.pause(sessionMs), end: () => undefined },
        { begin: () => cluster.stop(name), end: () => cluster.start(name, options) },
        { begin: () => cluster.kill(name, 'reset'), end: () => cluster.start(name, options) },
        { begin: () => network.faults.isolate(name), end: () => network.faults.heal() },
      ]);
      return {
        simulator,
        sessionMs,
        faults,
        provider: { connect: ({ timeoutMs }) => guest.createBackend(voters, timeoutMs) },
        close: () => guest.stop(),
      };
    });
  }
});
