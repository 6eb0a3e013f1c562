// The images that the managers keep, so that services need no registry.

import { imageActions, imageUpdateActions } from '../actions/resources.js';
import { ask, jsonLines } from '../command.js';
import { actionButton, rowActions } from '../dialog.js';
import { h } from '../dom.js';
import { now } from '../live.js';
import { filterField, heading, imageName, matcher, nothing } from '../parts.js';
import { chosen } from '../route.js';
import { count, table } from '../table.js';

/** The fields of `skep image ls`. @typedef {Record<string, string>} Image */

const REFRESH_INTERVAL = 5_000;

/** @type {import('../table.js').Column<Image>[]} */
const COLUMNS = [
  { name: 'Name', width: '24%', cell: (row) => imageName(row.Name), sort: (row) => row.Name },
  { name: 'Tags', cell: (row) => row.Tags },
  { name: 'ID', isMinor: true, width: '124px', cell: (row) => row.ID },
  { name: 'Size', width: '90px', cell: (row) => row.Size },
  { name: 'Pushed', isMinor: true, width: '16%', cell: (row) => row.Pushed.toLowerCase() },
  { name: 'Copies', isMinor: true, width: '70px', cell: (row) => row.Copies },
  { name: 'Used by', cell: (row) => row.UsedBy },
  { name: 'Actions', width: '100px', cell: (row) => rowActions(imageActions(row)) },
];

export function imagesPage() {
  const { value, error } = ask(['image', 'ls', '--format=json'], Math.floor(now() / REFRESH_INTERVAL), jsonLines);
  const matches = matcher(chosen('q'));
  /** @type {Image[]} */
  const all = value ?? [];
  const rows = all
    .filter((row) => matches(`${row.Name} ${row.Tags} ${row.ID} ${row.UsedBy}`))
    .map((row) => ({ ...row, id: `${row.Name}@${row.Digest}` }));
  const none = all.length
    ? 'No image matches the filter.'
    : "The managers keep no images. 'skep up' and 'skep image push' send them images that you have built.";
  return [
    heading(
      'Images',
      value && count(rows.length, all.length, 'images'),
      imageUpdateActions().map((action) => actionButton(action)),
    ),
    h('div.filters', null, filterField('Name, tag or service')),
    error ? nothing(error) : value && table('Images', COLUMNS, rows, none),
  ];
}
