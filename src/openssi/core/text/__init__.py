"""Making and editing text: templates, TOML with its comments, differences."""
