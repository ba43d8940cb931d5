"""What the releases have stored: `record.py` writes the folders of Tests/Stored, and `checks.py` checks their facts."""
