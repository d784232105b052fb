/** Reads the options of the installed BullMQ from its type declarations, with the compiler. */
import { join } from 'node:path';
import { API, type Type, TypeFlags, type UnionType } from 'typescript/sync';

/** The options whose values belong to other libraries, or are refused or passed on whole. */
const OPAQUE = /\.(connection|telemetry|parent|defaultJobOptions|jobsAddedMetricAttributes|worker\w+Options|\w+Date)$/;

/** The path of each option, such as `worker.limiter.max`. */
export function declaredOptions(): string[] {
  const api = new API({ cwd: import.meta.dirname });
  try {
    const config = join(import.meta.dirname, 'tsconfig.json');
    const { program, checker } = api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config)!;
    const file = checker.getSymbolAtLocation(program.getSourceFile(join(import.meta.dirname, 'types.ts'))!)!;
    const pathsOf = (type: Type, path: string): string[] => {
      const members = type.flags & TypeFlags.Union ? (type as UnionType).getTypes() : [type];
      const objects = members.filter(({ flags }) => flags & (TypeFlags.Object | TypeFlags.Intersection));
      const isLeaf = OPAQUE.test(path) || /\.type$/.test(path);
      const properties = isLeaf ? [] : objects.flatMap((one) => checker.getPropertiesOfType(one));
      if (properties.length === 0) return [path.slice(1)];
      return properties.flatMap((one) => pathsOf(checker.getTypeOfSymbol(one)!, `${path}.${one.name}`));
    };
    const declared = checker.getDeclaredTypeOfSymbol(checker.getMemberInModuleExports(file, 'Declared')!);
    return [...new Set(pathsOf(declared, ''))];
  } finally {
    api.close();
  }
}
