"""script/check mutations: puts small bugs into a copy of the source, and lists those that no test notices."""
