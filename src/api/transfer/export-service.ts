/** ExportService: takes records out of the cluster, and brings them in. */

import { ExportServiceDefinition } from '../../gen/kindred/v1/export.ts';
import { type Service, service } from '../../grpc-server/service.ts';
import { type ExportDependencies, exportPermission, exportRecords } from './export-records.ts';
import { type ImportDependencies, type ImportOptions, ImportRecords } from './import-records.ts';

export function exportService(
  dependencies: ExportDependencies & ImportDependencies,
  options: ImportOptions,
): Service {
  return service(
    ExportServiceDefinition,
    {
      export: (request, call) => exportRecords(request, call, dependencies, options.limits),
      import(call) {
        call.listen(new ImportRecords(dependencies, call, options));
      },
    },
    // Each record of an import may belong to another bucket.
    { export: exportPermission, import: 'each-operation' },
    { watches: ['Export'], writes: ['Import'] },
  );
}
