/** Switches the StatefulSets at the given API paths to the OnDelete strategy. templates/disable-rolling-update.yaml explains why. */

import { callApi } from './kubernetes.ts';

for (const path of process.argv.slice(2)) {
  await callApi('PATCH', path, { spec: { updateStrategy: { type: 'OnDelete', rollingUpdate: null } } });
}
