import { checkRegistry, MemoryRegistry } from '../../src/testing/index.ts';
import { Simulator } from '../../src/testing/simulator.ts';

checkRegistry({ describe, it }, 'testing/registry/memory-registry', () => {
  const simulator = new Simulator({ seed: 1 });
  const provider = new MemoryRegistry(simulator);
  const faults = ['b', 'c'].map((name) => ({
    begin: () => provider.cutOff(name),
    end: () => provider.reconnect(name),
  }));
  return { provider, simulator, sessionMs: 2000, faults, close: () => undefined };
});
