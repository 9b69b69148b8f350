version: "2"

run:
  build-tags: [failpoint, overwrite, capture, containers]

linters:
  default: standard
  enable: [forbidigo]
  disable: [govet] # .ci/run vets all code, not only new lines
  settings:
    forbidigo:
      forbid:
        - pattern: ^testing\.AllocsPerRun$
          msg: use allocs.PerRun, since the count varies under the race detector

issues:
  # Only lines that changed after this commit are checked.
  new-from-rev: 855be634
  max-issues-per-linter: 0
  max-same-issues: 0
