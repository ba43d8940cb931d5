"""`script/soak regions`: what visitors and operators see when a distant node or the path to it fails."""
