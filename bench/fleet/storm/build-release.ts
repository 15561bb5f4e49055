/** Builds the latest release, and prints its folder. It runs from its source, because the compiled bench does not contain `test`. */
import { previousRelease } from '../../../test/compatibility/history.js';
import { buildRelease } from '../../../test/compatibility/old-release.js';

console.log(buildRelease(previousRelease));
