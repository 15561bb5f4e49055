/** Builds the latest release, and prints its folder. It runs from its source, because the compiled bench does not contain `test`. */
import { previousRelease } from '../../../test/compatibility/history.ts';
import { buildRelease } from '../../../test/compatibility/old-release.ts';

console.log(buildRelease(previousRelease));
