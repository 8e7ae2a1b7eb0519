# Users who search for "backup" want the guide, not the file format.
search:
  boost: 0.2
