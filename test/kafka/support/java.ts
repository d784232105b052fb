/** Commands that run Java programs with Kafka's jars. */
import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { basename, delimiter, join } from 'node:path';
import { KAFKA_CLASS_PATH, SMALL_JVM } from '../../support/apache-kafka.ts';

/** Runs a class of Kafka itself. */
export function kafkaCommand(main: string, ...args: readonly string[]): string[] {
  return ['java', ...SMALL_JVM, '-cp', KAFKA_CLASS_PATH, main, ...args];
}

/** Runs a source file, which is compiled into `dir` once. @param jars A folder with further jars. */
export function javaCommand(source: string, dir: string, jars?: string): string[] {
  const classPath = [dir, KAFKA_CLASS_PATH, ...(jars === undefined ? [] : [join(jars, '*')])].join(delimiter);
  const main = basename(source, '.java');
  if (!existsSync(join(dir, `${main}.class`))) {
    const jvm = SMALL_JVM.map((option) => `-J${option}`);
    execFileSync('javac', [...jvm, '-proc:none', '-cp', classPath, '-d', dir, source]);
  }
  // The codecs and RocksDB unpack native libraries, which a killed JVM leaves behind.
  return ['java', ...SMALL_JVM, `-Djava.io.tmpdir=${dir}`, '-cp', classPath, main];
}
