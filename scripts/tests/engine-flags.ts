/** Flags of V8 for tests and simulations. They keep all cores busy, so the work of its optimizer and collector on other threads is not free. */

/** V8 optimizes less eagerly, and collects young objects less often. */
export const thriftyFlags: readonly string[] = [
  'max-inlined-bytecode-size=200',
  'max-inlined-bytecode-size-cumulative=300',
  'no-turbo-loop-peeling',
  'no-flush-bytecode',
  'no-lazy-feedback-allocation',
  'min-semi-space-size=32',
  'max-semi-space-size=32',
  'no-parallel-scavenge',
];

/** These also make collections rare and long, which suits work in simulated time. */
export const simulationFlags: readonly string[] = [...thriftyFlags, 'single-threaded-gc', 'initial-old-space-size=600'];
