/** A plugin of Mocha. A property test that names no seed gets the same one in each run, so that it fails only because of a change. */
import { configureGlobal } from 'fast-check';

configureGlobal({ seed: Number(process.env['FUZZ_SEED'] ?? 1) });
