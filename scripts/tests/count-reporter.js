/**
 * Mocha's dot reporter. It also writes its counts to the file that TEST_COUNTS names, for the gates.
 *
 * This file is plain JavaScript, because Mocha does not wait for a reporter to be compiled.
 */
import { writeFileSync } from 'node:fs';
import Mocha from 'mocha';

class CountReporter extends Mocha.reporters.Dot {
  constructor(runner, options) {
    super(runner, options);
    runner.once(Mocha.Runner.constants.EVENT_RUN_END, () => {
      // A failed test may leave a process behind. The gate would then wait until its limit.
      if (this.stats.failures > 0) setTimeout(() => process.exit(1), 5000).unref();
      const path = process.env.TEST_COUNTS;
      if (path === undefined) return;
      const { passes, failures, pending } = this.stats;
      writeFileSync(path, JSON.stringify({ passed: passes, failed: failures, skipped: pending }));
    });
  }
}

// oxlint-disable-next-line import/no-default-export -- mocha takes a reporter from nowhere else
export default CountReporter;
