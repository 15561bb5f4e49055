/** A plugin of Mocha. Node.js keeps each file without its types, which saves a process two thirds of the time to load the source. */
import { enableCompileCache } from 'node:module';
import { join } from 'node:path';

enableCompileCache(join(import.meta.dirname, '../../node_modules/.cache/scalebus-compiled'));
