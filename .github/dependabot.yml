version: 2
updates:
  - package-ecosystem: gomod
    directories:
      - /
      - /internal/tools
      - /interop
      - /interop/deploy
      - /interop/goclient
      - /interop/together
    schedule:
      interval: weekly
    groups:
      go: # one pull request: interop/together requires the root module, so both change at once
        patterns: ["*"]
    ignore:
      # The interoperability tests pin an old and a new release of this client on purpose.
      - dependency-name: github.com/colinmarc/hdfs/v2
      # See "Workarounds for hashicorp/raft" in internal/namenode/ha/doc.go.
      - dependency-name: github.com/hashicorp/raft
  - package-ecosystem: github-actions
    directories:
      - /
      - /contrib/action
    schedule:
      interval: weekly
    groups:
      actions:
        patterns: ["*"]
  - package-ecosystem: docker
    directories:
      - /deploy
      - /deploy/hadoop
    schedule:
      interval: weekly
