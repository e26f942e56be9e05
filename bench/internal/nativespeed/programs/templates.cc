// Work for a compiler: a few lines that instantiate much of the standard library.
#include <map>
#include <regex>
#include <string>

std::map<std::string, int> countWords(const std::string &text) {
	std::map<std::string, int> counts;
	const std::regex word("[a-z]+");
	for (std::sregex_iterator i(text.begin(), text.end(), word), end; i != end; ++i) {
		counts[i->str()]++;
	}
	return counts;
}
