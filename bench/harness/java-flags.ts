/**
 * For a Java program that lives for seconds and whose speed does not count. At its defaults, Java spends more than half of the processor time of
 * such a program on compiling and verifying classes.
 */
export const quickJava: readonly string[] = [
  '-XX:TieredStopAtLevel=1',
  '-XX:CompileThresholdScaling=5',
  '-XX:+UseSerialGC',
  '-XX:-UsePerfData',
  '-XX:+UnlockDiagnosticVMOptions',
  '-XX:-BytecodeVerificationRemote',
];
